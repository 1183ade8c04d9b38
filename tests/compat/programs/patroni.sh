# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154 # shared with the harness and steps.sh
# Installs Patroni, and runs the PostgreSQL servers a and b with it. Source it after `begin`.
program="Patroni 4.1.5"
need_etcd35
need_conda postgresql=17.10
need_venv patroni 'patroni[etcd3]==4.1.5' psycopg2-binary==2.9.10
private_network

# PostgreSQL does not run as root. The namespace also kills it with its Patroni, as if their machine had failed.
machine=(unshare --map-user=65534 --map-group=65534 --ipc --pid --fork --kill-child --mount-proc)
"${machine[@]}" true || not_run "this machine does not allow a user namespace"
declare -A sql_port=([a]="$(free_port)" [b]="$(free_port)") rest_port=([a]="$(free_port)" [b]="$(free_port)")
ttl_s=30

start_server() { # <server>
    cat >"$1.yaml" <<END
scope: shop
name: $1
etcd3: {hosts: "${api[n1]},${api[n2]},${api[n3]}"}
restapi: {listen: "127.0.0.1:${rest_port[$1]}"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: $ttl_s, loop_wait: 2, retry_timeout: ${retry_timeout_s:-14}, synchronous_mode: true}
  initdb: [no-sync, {locale: C}]
postgresql:
  listen: 127.0.0.1:${sql_port[$1]}
  connect_address: 127.0.0.1:${sql_port[$1]}
  bin_dir: $conda
  data_dir: $directory/$1
  pgpass: $directory/$1.pgpass
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  basebackup: [no-sync, {checkpoint: fast}]
  parameters: {unix_socket_directories: "", dynamic_shared_memory_type: sysv, shared_buffers: 16MB, fsync: "off"}
END
    start "$1" "${machine[@]}" "$venv/bin/patroni" "$1.yaml"
}

sql() { # <server> <statement>
    timeout 30 "$conda/psql" -XAtq --host 127.0.0.1 --port "${sql_port[$1]}" --username postgres --command "$2"
}

has_role() { # <server> <role>
    curl -sSf --max-time 10 "http://127.0.0.1:${rest_port[$1]}/$2"
}

insert() { # <server> <number>
    sql "$1" "insert into orders values ($2)"
}

# The lock's lease and revision, which change if the lock is lost and reacquired.
lock() {
    etcdctl get /service/shop/leader --write-out fields | grep -E '"(CreateRevision|Lease|Value)"'
}

# One Patroni writes the setting to the store, and the other receives it through its watch.
spreads_setting() { # <value>
    soon curl -sSf --max-time 30 --request PATCH "http://127.0.0.1:${rest_port[a]}/config" \
        --data "{\"postgresql\": {\"parameters\": {\"work_mem\": \"$1\"}}}" && soon prints "$1" sql b 'show work_mem'
}

stayed_primary() {
    prints "$first_lock" lock && [ -s succeeded ] && [ ! -s failed ]
}

start_servers() {
    start_server a
    step "the first server becomes the primary" soon has_role a primary
    start_server b
    step "the second becomes its synchronous standby" soon has_role b synchronous
    sql a 'create table orders (number integer)'
    first_lock="$(lock)"
}
