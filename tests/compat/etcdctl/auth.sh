# shellcheck shell=bash
# auth, user, role

# etcd serves these requests from the node's local state, so they all go to one node.
as() { # <user:password> <arguments...>
    at=n1 ctl --user "$@"
}

test_roles() {
    local at=n1
    [[ "$release" = 3.4.* ]] || expect "auth status" "Authentication Status: false AuthRevision: $number" ctl auth status
    expect "get --user, without login" "a 1" as root:secret get a
    expect "role add" "Role reader created" ctl role add reader
    expect_error "role add, twice" "role name already exists" ctl role add reader
    expect "role grant-permission" "Role reader updated" ctl role grant-permission reader read a
    expect "role grant-permission --prefix" "Role reader updated" ctl role grant-permission reader readwrite --prefix own/
    expect "role grant-permission, a range" "Role reader updated" ctl role grant-permission reader write m n
    expect "role grant-permission --from-key" "Role reader updated" ctl role grant-permission reader read --from-key z
    expect_error "role grant-permission, no role" "role name not found" ctl role grant-permission nobody read a
    expect "role get" "Role reader KV Read:?( )?a ?\[own/, own0) (prefix own/) ?\[z, <open ended>* KV Write: ?\[m, n)* ?\[own/, own0) (prefix own/)" \
        ctl role get reader
    expect "role revoke-permission" "Permission of range \[z, <open ended> is revoked from role reader" ctl role revoke-permission reader --from-key z
    expect_error "role revoke-permission, not granted" "permission is not granted to the role" ctl role revoke-permission reader b
    ctl role add spare >/dev/null
    expect "role list" "reader spare" ctl role list
    expect "role delete" "Role spare deleted" ctl role delete spare
    expect_error "role get, no role" "role name not found" ctl role get spare
}

test_users() {
    local at=n1
    expect "user add" "User ann created" ctl user add ann:first
    expect_error "user add, twice" "user name already exists" ctl user add ann:other
    expect "user add --no-password" "User bob created" ctl user add bob --no-password
    expect "user passwd" "Password updated" ctl user passwd ann --interactive=false <<<second
    expect "user grant-role" "Role reader is granted to user ann" ctl user grant-role ann reader
    expect_error "user grant-role, no role" "role name not found" ctl user grant-role ann spare
    expect_error "user grant-role, no user" "user name not found" ctl user grant-role eve reader
    expect "user get" "User: ann Roles: reader" ctl user get ann
    expect "user get --detail" "User: ann Role reader KV Read: *KV Write: *" ctl user get ann --detail
    expect "user list" "ann bob" ctl user list
    expect_error "user revoke-role, not granted" "role is not granted to the user" ctl user revoke-role bob reader
    expect_error "auth enable, without root" "root user does not exist" ctl auth enable
}

test_login() {
    local at=n1 denied="permission denied" wrong="authentication failed, invalid user ID or password" lease
    ctl user add root:secret >/dev/null
    # etcdctl grants the role root by itself.
    expect "auth enable" "Authentication Enabled" ctl auth enable
    [[ "$release" = 3.4.* ]] || expect "auth status, with login" "Authentication Status: true AuthRevision: $number" as root:secret auth status
    expect_error "get, without a user" "user name is empty" ctl get a
    expect_error "get, with the old password" "$wrong" as ann:first get a
    expect "get --user" "a 1" as ann:second get a
    at=n2 expect_soon "get --user --password, at another node" "a 1" ctl --user ann --password second get a
    expect_error "get, another key" "$denied" as ann:second get b
    expect_error "get, more than the key" "$denied" as ann:second get a --from-key
    expect_error "put, a key to read" "$denied" as ann:second put a 2
    expect "put, below the prefix" OK as ann:second put own/1 1
    expect "put, a key to write" OK as ann:second put m 1
    expect_error "put --prev-kv, a key to write" "$denied" as ann:second put m 2 --prev-kv
    expect_error "del, more than the prefix" "$denied" as ann:second del own --prefix
    expect "txn --user" "SUCCESS OK" as ann:second txn <<<$'value("a") = "1"\n\nput own/2 2\n\n\n'
    expect_error "txn, another key in the branch that is not taken" "$denied" as ann:second txn <<<$'value("a") = "1"\n\nput own/2 3\n\nput b 3\n\n'
    patience=10 expect "watch, another key" "*$denied*" as ann:second watch b
    expect "lock --user" "locked" as ann:second lock own/lock echo locked

    lease="$(as root:secret lease grant 600 | cut -d' ' -f2)"
    as root:secret put b 1 --lease "$lease" >/dev/null
    expect "lease revoke, with another's key" "Error: *$denied*" as ann:second lease revoke "$lease"
    expect "lease timetolive --keys, with another's key" "Error: *$denied*" as ann:second lease timetolive "$lease" --keys

    expect "user get, oneself" "User: ann Roles: reader" as ann:second user get ann
    expect "role get, one's own" "Role reader *" as ann:second role get reader
    expect_error "user list, not as root" "$denied" as ann:second user list
    expect_error "user grant-role, not as root" "$denied" as ann:second user grant-role ann root
    expect_error "auth disable, not as root" "$denied" as ann:second auth disable
    expect "snapshot save, not as root" "*$denied*" as ann:second snapshot save ann.db
    expect "snapshot save --user" "*Snapshot saved at root.db*" as root:secret snapshot save root.db
    expect "member list --user" "*started, n1, *" as ann:second member list
    expect "endpoint health --user" "* is healthy: *" as ann:second endpoint health
    expect_error "user delete, root" "invalid auth management" as root:secret user delete root
    expect_error "user revoke-role, root" "invalid auth management" as root:secret user revoke-role root root

    expect "user revoke-role" "Role reader is revoked from user ann" as root:secret user revoke-role ann reader
    expect_error "get, after that" "$denied" as ann:second get a
    expect "user delete" "User ann deleted" as root:secret user delete ann
    expect_error "get, as no user" "$wrong" as ann:second get a
    expect "auth disable" "Authentication Disabled" as root:secret auth disable
    expect "get, without login again" "a 1" ctl get a
}
