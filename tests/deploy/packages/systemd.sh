# shellcheck shell=bash
# The step systemd of `run`: three hosts, containers with Debian and systemd, install the package and run a cluster.

# Uses this machine's Debian release, since the package needs its C library.
make_root() {
    local suite
    suite="$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)"
    debootstrap --variant=minbase --include=systemd,dbus "$suite" root
    tar -cf root.tar -C root --exclude ./var/cache/apt --exclude ./var/lib/apt/lists --exclude ./usr/share/locale .
    rm -rf root
}

# systemd needs the privilege to mount, for its cgroups and the unit's sandbox. The network is internal.
# Credentials need a shared /run, which systemd sets up by itself only outside of containers.
start_host() { # <name>
    containers+=("$project-$1")
    docker run --detach --name "$project-$1" --hostname "$1" --network "$project" --network-alias "$1" --env container=docker \
        --cap-add SYS_ADMIN --security-opt apparmor=unconfined --cgroupns private --tmpfs /run --tmpfs /run/lock \
        --volume "$packages:/packages:ro" "$project-host" \
        sh -c 'mount -t cgroup2 none /sys/fs/cgroup || mount -o remount,rw /sys/fs/cgroup; mount --make-shared /run; exec /lib/systemd/systemd'
}

on() { # <host> <commands>
    timeout 120 docker exec "$project-$1" bash -ec "$2"
}

# follow <host> <commands of the manual>: the test is root, has edited the files beforehand, and has no terminal.
follow() {
    on "$1" "sudo() { [ \"\$2\" = edit ] && systemctl daemon-reload || \"\$@\"; }; sudoedit() { [ -f \"\$1\" ]; }; $2"
}

is() { # <host> <property of the unit> <pattern>
    on "$1" "systemctl show quorate --value --property $2 | grep -Ex '$3' || { systemctl status quorate; false; }"
}

# answers <host> <request> <body> <pattern>: the hosts have no curl.
answers() {
    on "$1" "exec 3<>/dev/tcp/127.0.0.1/8080; printf '$2 HTTP/1.0\r\nHost: localhost\r\nContent-Length: ${#3}\r\n\r\n$3' >&3; grep -E '$4' <&3"
}

first_start() {
    local host
    for host in n1 n2 n3; do
        must "$host boots" start_host "$host"
        eventually 60 on "$host" 'systemctl is-active multi-user.target' || fail "systemd runs on $host"
        must "$host installs the package" on "$host" 'dpkg -i /packages/quorate_*.deb'
        must "that starts nothing" is "$host" ActiveState inactive
        on "$host" "sed -i -E -e '/(STATE|DIR|FILE)=/! s/^#QUORATE/QUORATE/; s/NAME=n1/NAME=$host/; s/10\.0\.0\./n/g' /etc/quorate.env"
        on "$host" 'printf "QUORATE_ELECTION_TIMEOUT_M%s\n" IN_MS=1000 AX_MS=2000 >>/etc/quorate.env'
    done
    must "systemd has no remark on the unit" on n1 'said=$(systemd-analyze verify --man=no quorate.service 2>&1); echo "$said"; [ -z "$said" ]'
    must "its exposure is at most 1.5 of 10" on n1 'systemd-analyze security --threshold 15 quorate.service'
    must "the first start of n1 returns without the others" on n1 'systemctl enable --now quorate'
    must "its status says why it is not ready" is n1 StatusText 'not ready: .*n2.*'
    for host in n2 n3; do must "$host starts" on "$host" 'systemctl enable --now quorate'; done
    for host in n1 n2 n3; do must "$host gets ready" eventually 60 is "$host" StatusText ready; done
    must "a key is written" answers n1 'PUT /kv/a' 4711 ' 200 OK'
    must "the node runs as its user, in the sandbox" on n1 'cd /proc/$(systemctl show quorate --value --property MainPID)
        [ "$(stat -c %U .)" = quorate ]; grep -P "^Seccomp:\t2" status; grep " / / ro," mountinfo'
    must "it can measure its disk" answers n1 'GET /metrics' '' '^quorate_disk_total_bytes [1-9]'
    must "it can measure its process" answers n1 'GET /metrics' '' '^process_start_time_seconds [1-9]'
}

restarts() {
    local host
    for host in n1 n2 n3; do must "$host is ready when its restart returns" on "$host" 'systemctl restart quorate; quorate ready'; done
    on n1 'systemctl kill --signal KILL quorate'
    must "a node that is killed is started again" eventually 60 is n1 NRestarts 1
    for host in n1 n2 n3; do must "$host stops in an orderly way" on "$host" 'systemctl stop quorate; ! systemctl is-failed quorate'; done
    must "a member without a quorum does not count as started" on n1 '! timeout 6 systemctl start quorate'
    must "it goes on starting" is n1 ActiveState activating
    for host in n2 n3; do must "$host starts" on "$host" 'systemctl start quorate'; done
    must "so n1 has started, too" eventually 60 is n1 ActiveState active
    on n3 'echo QUORATE_STORE=wrong >>/etc/quorate.env'
    must "a wrong setting fails the start" on n3 '! systemctl restart quorate'
    must "it is not tried again" is n3 ActiveState failed
    must "n3 starts when that is repaired" on n3 'sed -i /=wrong/d /etc/quorate.env; systemctl start quorate'
}

life_of_the_package() {
    local pid
    pid="$(on n1 'systemctl show quorate --value --property MainPID')"
    must "an upgrade keeps the settings" on n1 'dpkg -i /packages/quorate_*.deb; grep -x QUORATE_NAME=n1 /etc/quorate.env'
    must "it leaves the node running" is n1 MainPID "$pid"
    must "a removal keeps settings and data" on n1 'cp /etc/quorate.env /root; dpkg -r quorate; ls /var/lib/quorate/data/identity'
    must "it stops the node" is n1 MainPID 0
    must "a purge keeps only the data" on n1 'dpkg -P quorate; ls /var/lib/quorate/data/identity; [ -z "$(find /etc -name "quorate*")" ]'
    must "the node comes back with its data" on n1 'dpkg -i /packages/quorate_*.deb; cp /root/quorate.env /etc; systemctl start quorate'
    must "it has the key" answers n1 'GET /kv/a' '' '^4711$'
    must "the settings of the package make a single node" on n3 'dpkg -P quorate; rm -r /var/lib/quorate; dpkg -i /packages/quorate_*.deb
        systemctl start quorate; quorate ready'
}

# A new cluster.
with_tls_and_authentication() {
    local host client='--api https://localhost:8080 --cacert /etc/quorate/tls/ca.pem'
    local credential
    credential="$(block how-to/install.md 4 | grep -o 'LoadCredential=.*')"
    must "the settings name the manual's credential" on n1 "grep -F '$credential' /etc/quorate.env"
    on n1 'cd /root; quorate tls init --dir tls --node n1 --node n2 --node n3; echo "a password of the test" >tls/root-password' >/dev/null
    docker exec "$project-n1" tar -cC /root tls >tls.tar
    docker exec "$project-n1" cat /etc/quorate.env >quorate.env
    for host in n1 n2 n3; do on "$host" 'systemctl stop quorate; rm -r /var/lib/quorate/data'; done
    for host in n1 n2 n3; do
        docker exec --interactive "$project-$host" tar -xC /root <tls.tar
        sed -E "/(DIR|FILE)=/ s/^#//; s/NAME=n1/NAME=$host/" quorate.env | docker exec --interactive "$project-$host" tee /etc/quorate.env >/dev/null
        must "$host starts with TLS and authentication" follow "$host" "cd /root/tls
            mkdir -p /etc/systemd/system/quorate.service.d
            printf '[Service]\n%s\n' '$credential' >/etc/systemd/system/quorate.service.d/override.conf
            $(block how-to/install.md 4 | sed "s/ n1/ $host/g")
            systemctl start quorate || ! journalctl --unit quorate --lines 10"
    done
    for host in n1 n2 n3; do must "$host gets ready" eventually 60 is "$host" StatusText ready; done
    must "root writes a key" eventually 60 on n2 "quorate put a 1 $client --user root --password-file /etc/quorate/root-password"
    must "nobody reads it without a login" on n2 "quorate get a $client && exit 1; [ \$? = 26 ]"
}

# On hosts that never had the package.
from_the_manual() {
    local host
    for host in n4 n5; do
        must "$host boots" start_host $host
        eventually 60 on $host 'systemctl is-active multi-user.target' || fail "systemd runs on $host"
    done
    on n4 'mkdir /root/target; ln -s /packages /root/target/packages'
    must "n4 installs the package with apt" follow n4 "cd /root; $(block how-to/install.md 3)"
    must "it is a single node" on n4 'quorate ready'
    tar -cC "$repository" deploy/systemd | docker exec --interactive "$project-n5" tar -xC /root
    # This step can run without the step static, so the binary comes from the package.
    on n5 'cd /root; dpkg -x /packages/quorate_*.deb deb; install -D deb/usr/bin/quorate target/packages/quorate'
    must "n5 installs the files by hand" follow n5 "cd /root; $(block how-to/install.md 5)"
    must "they make a single node" on n5 'systemctl enable --now quorate; quorate ready'
}

step_systemd() {
    has_docker "the package under systemd" || return 0
    install_once host "Debian with systemd, which needs root and debootstrap" make_root
    must "there is an image of a host" docker import "$cache/host/root.tar" "$project-host"
    docker network create --internal "$project" >/dev/null
    first_start
    restarts
    life_of_the_package
    with_tls_and_authentication
    from_the_manual
}
