# shellcheck shell=bash
# --cacert, --cert and --key, on a new cluster that has TLS everywhere

with_certificate() { # <its name> <arguments...>
    ctl --cacert "$tls/ca.pem" --cert "$tls/$1.pem" --key "$tls/$1-key.pem" "${@:2}"
}

# Short timeouts: etcdctl retries until it times out.
briefly() { # <arguments...>
    "$etcdctl" --endpoints "https://${api[t1]}" --dial-timeout 1s --command-timeout 1s --cacert "$tls/ca.pem" "$@"
}

test_tls() {
    local node name
    for node in "${!pids[@]}"; do stop "$node"; done
    use_tls
    for name in root ann; do certify "$name" ca extendedKeyUsage=clientAuth; done
    certify other-ca
    certify stranger other-ca extendedKeyUsage=clientAuth
    start_cluster t1 t2 t3

    expect "put --cacert --cert --key" OK with_certificate client put a 1
    expect "endpoint health --cluster, with TLS" "+(https://* is healthy: *)" with_certificate client endpoint health --cluster
    expect "member list, with TLS" "*started, t1, https://${peer[t1]}, https://${api[t1]}, false*" with_certificate client member list
    expect "put, without a certificate" "Error: context deadline exceeded (status $number)" briefly put a 2
    expect "put, with a certificate of another CA" "Error: context deadline exceeded (status $number)" \
        briefly --cert "$tls/stranger.pem" --key "$tls/stranger-key.pem" put a 3
    expect "get, after those" "a 1" with_certificate client get a

    local at=t1
    {
        with_certificate client user add root:secret
        with_certificate client user add ann --no-password
        with_certificate client role add reader
        with_certificate client role grant-permission reader read a
        with_certificate client user grant-role ann reader
    } >users.log
    expect "auth enable, with TLS" "Authentication Enabled" with_certificate client auth enable
    expect "get, as the user of a certificate" "a 1" with_certificate ann get a
    expect_error "put, as the user of a certificate" "permission denied" with_certificate ann put a 2
    expect_error "get, with the certificate of no user" "permission denied" with_certificate client get a
    expect "put --cacert --cert --key --user" OK with_certificate ann --user root:secret put a 2
    expect "user list, with the certificate of root" "ann root" with_certificate root user list
}
