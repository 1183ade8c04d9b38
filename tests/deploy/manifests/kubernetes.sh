# shellcheck shell=bash
# Starts a real API server and its controllers in a private network. The pods are real nodes, which kubelet.py runs as
# processes. Copies the folder `deploy` into the test's directory.
. "$(dirname "${BASH_SOURCE[0]}")/../../lib/harness.sh"
begin "$@"
need_helm
install_once age "age from Debian 12" unpack_debian bookworm age
need_conda minio-server=2025.01.20
minio="$conda/minio"
need_conda kubernetes-server=1.34.3 kubernetes-client=1.34
# When the first process of a PID namespace exits, the kernel kills all the others.
private_network --mount --pid --fork --mount-proc --kill-child
export PATH="$directory/bin:$conda:$PATH" KUBECONFIG="$directory/kubeconfig" KUBECACHEDIR="$directory/kubecache"
mkdir broken bin deploy
cp -r "$repository"/deploy/{helm,kubernetes,kubernetes-tls,monitoring} deploy
rm -rf deploy/kubernetes-tls/secrets
ln -s "$binary" bin/quorate
ln -s "$cache/age/usr/bin/age-keygen" bin/

# add_hosts <StatefulSet> <subnet>: the client Service is the first pod.
add_hosts() {
    local pod
    echo "127.0.$2.1 $1"
    for pod in 0 1 2 3 4; do echo "127.0.$2.$((pod + 1)) $1-$pod.$1-peers"; done
}
{
    echo "127.0.0.1 localhost"
    add_hosts quorate 1
    add_hosts shop-etcd 2
} >hosts
mount --bind hosts /etc/hosts

# The StatefulSet that the functions below refer to.
cluster=quorate

# Adds `kubectl exec POD -- /quorate`, which would need a real kubelet.
kubectl() {
    if [ "$1" != exec ]; then
        command kubectl "$@"
        return
    fi
    local variables
    mapfile -t variables <"$2.env"
    env "${variables[@]}" quorate "${@:5}"
}
export -f kubectl

in_pod() { # <arguments...>
    kubectl exec "$cluster-0" -- /quorate "$@"
}

# follow <what is expected> <page> <block>: runs a block of the manual.
follow() {
    must "$1" bash -ec "$(block "$2" "$3")"
}

has_ready() { # <ready pods/all pods>
    local pods
    pods="$(kubectl get statefulset "$cluster" --output json | jq -r '.status | "\(.availableReplicas)/\(.replicas)"')"
    [ "$pods" = "$1" ]
}

has_voters() { # <number>
    in_pod member list -o json |
        jq -e --argjson n "$1" '.nodes | length == $n and all(.status == "leader" or .status == "follower")'
}

has_the_key() {
    [ "$(in_pod get a -o raw "$@")" = 1 ]
}

# roll <pods that it has to stop> <other pods that must be ready each time> <commands>
roll() {
    : >events
    PATIENCE=120 bash -ec "$3" >roll.log 2>&1 || fail "the pods are replaced"
    cp events events.log
    [ "$(grep -c " $2$" events)/$(wc -l <events)" = "$1/$1" ] ||
        fail "each of $1 pods is stopped once, while $2 others are ready"
    echo "ok, $SECONDS s: $1 pods are replaced, each while $2 others are ready"
}

# lose_volumes <pods...>: their containers restart with empty volumes. The pods themselves are not created anew.
lose_volumes() {
    local pod
    for pod in "$@"; do touch "broken/$pod"; done
    kubectl wait pod "$@" --for condition=Ready=false --timeout 120s >wait.log 2>&1 || fail "$* stop"
    for pod in "$@"; do rm -r "volumes/data-$pod"; done
    for pod in "$@"; do
        : >"$pod.log"
        rm "broken/$pod"
    done
}

# replaces_itself <pod of three>
replaces_itself() {
    lose_volumes "$1"
    within 120 "$1 loses its volume, and is ready again without an operator" has_ready_after_admission "$1"
    within 120 "there are three voters" has_voters 3
    within 120 "the key is there" has_the_key
}

has_ready_after_admission() { # <pod>
    grep -q "was admitted to cluster" "$1.log" && has_ready 3/3
}

# rejects_a_stranger: a node that has the cluster token, which is no secret, but no credential for peers.
rejects_a_stranger() {
    start stranger "$binary" --name stranger --data-dir "$(mktemp -d -p .)" --api-addr 127.0.3.1:2379 \
        --peer-url 127.0.3.1:2380 --join "$cluster-0.$cluster-peers:2380" \
        "--initial-cluster-token=$(sed -n 's/^QUORATE_INITIAL_CLUSTER_TOKEN=//p' "$cluster-0.env")"
    within 120 "a node without the peer token is told to wait" grep -q "member add" stranger.log
    stop stranger
    rm stranger.log
    within 120 "it has not joined" has_voters 3
}

# forms_no_cluster <pods...>: each has asked an empty node for admission, which a node that may bootstrap never does.
forms_no_cluster() {
    local pod
    for pod in "$@"; do
        within 120 "$pod waits for admission" grep -q "does not admit this node to a cluster yet" "$pod.log"
    done
    ! eventually 5 in_pod put b 1 --timeout 2s && has_ready 0/3 || fail "no empty cluster serves"
    echo "ok, $SECONDS s: no empty cluster serves"
}

back_up() { # <name of the job>
    kubectl create job "$1" --from "cronjob/$cluster-backup" >/dev/null
    within 120 "the job of the CronJob completes" kubectl wait job "$1" --for condition=complete --timeout 5s
    "$binary" verify "volumes/$cluster-backups"/quorate-*.backup >verify.log 2>&1 &&
        grep -qxE " *keys +1" verify.log || fail "its backup has the key"
}

# Deletes all that a cluster leaves behind.
delete_all() {
    local kind
    for kind in statefulset cronjob job pod pvc configmap secret; do
        kubectl delete "$kind" --all --timeout 120s >delete.log 2>&1 || fail "every $kind is deleted"
    done
    rm -rf volumes
}

start_cluster store
openssl genrsa -out accounts.key 2048 2>/dev/null
echo 'secret,admin,admin,system:masters' >tokens
cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: here, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: secret}}]
contexts: [{name: here, context: {cluster: here, user: admin}}]
current-context: here
END
start kube-apiserver kube-apiserver --etcd-servers="$endpoints" --bind-address=127.0.0.1 --cert-dir=certificates \
    --token-auth-file=tokens --service-cluster-ip-range=10.0.0.0/24 --advertise-address=127.0.0.1 \
    --endpoint-reconciler-type=none --service-account-issuer=https://kubernetes.default.svc \
    --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
within 120 "the API server is ready" kubectl get --raw /readyz
start controllers kube-controller-manager --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false \
    --service-account-private-key-file=accounts.key \
    --controllers=statefulset,disruption,job,serviceaccount,serviceaccount-token,pvc-protection,garbagecollector
start kubelet python3 "$here/kubelet.py" https://127.0.0.1:6443 "$binary"
kubectl label namespace default pod-security.kubernetes.io/enforce=restricted >/dev/null
