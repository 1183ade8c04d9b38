# shellcheck shell=bash
# auth, user, role

# Quorate has no users, and must say so. etcd carries these out.
expect_not_enabled() {
    if is_etcd; then
        echo "skipped $1 $2" >>results
    else
        expect_error "$1 $2" "authentication is not enabled" ctl "$@"
    fi
}

test_auth() {
    [[ "$release" = 3.4.* ]] || expect "auth status" "Authentication Status: false AuthRevision: $number" ctl auth status
    expect "get --user" "a 1" ctl get a --user root:secret
    expect_not_enabled role add reader
    expect_not_enabled role grant-permission reader read a
    expect_not_enabled role get reader
    expect_not_enabled role list
    expect_not_enabled user add ann:secret
    expect_not_enabled user passwd ann --interactive=false <<<other
    expect_not_enabled user grant-role ann reader
    expect_not_enabled user get ann
    expect_not_enabled user list
    expect_not_enabled user revoke-role ann reader
    expect_not_enabled user delete ann
    expect_not_enabled role revoke-permission reader a
    expect_not_enabled role delete reader
    expect_not_enabled auth enable
    expect "auth disable" "Authentication Disabled" ctl auth disable
}
