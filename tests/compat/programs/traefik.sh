# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154 # shared with the harness and steps.sh
# Installs Traefik, and runs it in front of a web server. Source it after `begin`.
program="Traefik 3.7.1"
need_etcd35
need_conda traefik=3.7.1
private_network

front="127.0.0.1:$(free_port)" back_port="$(free_port)"

get() { # <page>
    curl -sS --max-time 20 "http://$front/$1"
}

add_route() { # <page>
    echo "page $1" >"pages/$1"
    soon etcdctl put "traefik/http/routers/page$1/service" pages &&
        soon etcdctl put "traefik/http/routers/page$1/rule" "Path(\`/$1\`)" &&
        soon prints "page $1" get "$1"
}

remove_route() { # <page>
    soon etcdctl del --prefix "traefik/http/routers/page$1/" && soon prints "404 page not found" get "$1"
}

lost_no_request() {
    [ -s succeeded ] && [ ! -s failed ]
}

start_traefik() {
    mkdir pages
    start pages python3 -m http.server --bind 127.0.0.1 --directory pages "$back_port"
    etcdctl put traefik/http/services/pages/loadbalancer/servers/0/url "http://127.0.0.1:$back_port" >/dev/null
    cat >traefik.yaml <<END
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints: {web: {address: "$front"}}
providers: {etcd: {endpoints: ["${api[n1]}", "${api[n2]}", "${api[n3]}"]}}
END
    start traefik "$conda/traefik" --configFile=traefik.yaml
    step "a route from the store is served" add_route home
}
