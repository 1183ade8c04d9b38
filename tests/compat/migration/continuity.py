"""Scenarios about what continues after a migration: terms, indexes, revisions, names and addresses."""

import json
import shutil

from harness.nodes import HOST, free_port, until
from nodes import Member, b64, cluster, run
from programs import JUMP, MIGRATE, QUORATE, kill_all, restore, start_all, stop_all, with_client_urls


class Observer:
    """Remembers the greatest numbers that a cluster has reported."""

    def __init__(self):
        self.greatest = {}

    def check(self, nodes):
        for node in nodes:
            # After a linearizable read, the node has applied all that any node has reported.
            header = node.range(count_only=True)["header"]
            status = node.call("maintenance/status")
            found = {name: int(status[name]) for name in ["raftTerm", "raftIndex", "raftAppliedIndex"]}
            found |= {name: int(header[name]) for name in ["raft_term", "revision"]}
            greatest = self.greatest.setdefault(header["cluster_id"], found)
            assert all(found[name] >= greatest[name] for name in found), f"{node.name}: {found} after {greatest}"
            greatest |= found
        assert len(self.greatest) == 1, "the cluster id has changed"


def raise_the_term(nodes, etcd):
    for _ in range(4):
        statuses = [node.call("maintenance/status") for node in nodes]
        is_leader = [status["leader"] == status["header"]["member_id"] for status in statuses]
        target = int(statuses[is_leader.index(False)]["header"]["member_id"])
        run(etcd.ctl, "--endpoints", ",".join(node.url for node in nodes), "move-leader", f"{target:x}")
        [node.put("term") for node in nodes]


def nothing_goes_backwards(here, etcd):
    """Neither in the migration, nor in a rollback after elections, nor with the first write."""
    nodes, observer = start_all(cluster(here, 3), etcd.program), Observer()
    raise_the_term(nodes, etcd)
    observer.check(nodes)
    for _ in range(3):
        kill_all(nodes)
        observer.check(start_all(nodes, MIGRATE))
    kill_all(nodes)
    observer.check(start_all(nodes, etcd.program))
    kill_all(nodes)
    start_all(nodes, MIGRATE)[0].put("the first write")
    observer.check(nodes)
    stop_all(nodes)
    observer.check(start_all(nodes, QUORATE))


def migrated_by_a_release(here, etcd, release):
    """That release has let the term fall. An upgrade raises it above etcd's, and never lowers it meanwhile."""
    nodes, of_etcd, of_release = start_all(cluster(here, 3), etcd.program), Observer(), Observer()
    raise_the_term(nodes, etcd)
    of_etcd.check(nodes)
    kill_all(nodes)
    start_all(nodes, [release, *MIGRATE[1:]])[0].put("the first write")
    for node in nodes:
        of_release.check(nodes)
        node.stop()
        node.start(MIGRATE).wait_ready()
    until("the term is raised", lambda: int(nodes[0].range()["header"]["raft_term"]) > JUMP)
    of_release.check(nodes)
    of_etcd.check(nodes)


def stale_flags_and_a_new_name(here, etcd):
    """The flags name addresses that nobody has. They are ignored at every start, and `member update` moves a node."""
    nodes = start_all(cluster(here, 3), etcd.program)
    moved, nowhere = nodes[2], lambda: f"http://{HOST}:{free_port()}"
    member_id = moved.range()["header"]["member_id"]
    expected = {node.name: [node.peer_url] for node in nodes[:2]} | {"renamed": [moved.peer_url]}
    stop_all(nodes)

    def start():
        for node in nodes:
            flags = [f"--initial-advertise-peer-urls={nowhere()}", f"--initial-cluster=other={nowhere()}"]
            node.start(MIGRATE, *flags, "--discovery-srv=invalid", *["--name=renamed"] * (node is moved))
        [node.wait_ready().put("a") for node in nodes]
        listed = lambda: {member["name"]: member["peerURLs"] for member in with_client_urls(nodes[0]) or []}
        until(lambda: f"{listed()} is {expected}", lambda: listed() == expected)

    start()
    stop_all(nodes)
    start()
    moved.stop()
    moved.peer_url = nowhere()
    expected["renamed"] = [moved.peer_url]
    until("member update", lambda: nodes[0].call("cluster/member/update", ID=member_id, peerURLs=[moved.peer_url]))
    moved.start(QUORATE, "--name=renamed", f"--initial-advertise-peer-urls={nowhere()}").wait_ready()
    until("it stores the address", lambda: (moved.data / "peer-addresses").read_text().strip() in moved.peer_url)
    stop_all(nodes)
    start()


def forced_survivor(here, etcd):
    """The flag works once, and the other machines join after their member/ was deleted."""
    nodes = survivor, second, _ = start_all(cluster(here, 3), etcd.program)
    revision = survivor.put("a")
    before = survivor.range()["header"]
    kill_all(nodes)
    survivor.start(MIGRATE)
    until("it waits for the others", lambda: "to bootstrap the cluster" in survivor.log())
    survivor.stop()
    after = survivor.start(MIGRATE, "--force-new-cluster").wait_ready().range()
    assert after["count"] == "1" and after["header"]["cluster_id"] != before["cluster_id"], after
    assert survivor.revision() == revision + JUMP
    assert_current_revision_is_usable(survivor)

    shutil.rmtree(second.data / "member")
    survivor.call("cluster/member/add", peerURLs=[second.peer_url])
    second.start(MIGRATE, "--initial-cluster-state=existing").wait_ready()
    survivor.stop()
    survivor.start(MIGRATE, "--force-new-cluster").wait_ready()
    assert second.wait_ready().revision() == revision + JUMP + 1


def watch_after_a_restore(here, etcd):
    source, bumped, jumped = (Member(name, here) for name in ["source", "bumped", "jumped"])
    revision = source.start(etcd.program).wait_ready().put("a")
    file = etcd.save(source, f"{here}/s.db")
    run(etcd.utl, "snapshot", "restore", file, *bumped.etcd_identity(), "--bump-revision=1000", "--mark-compacted")
    restore(file, jumped)
    for node, bump in [(bumped, 1000), (jumped, JUMP)]:
        assert node.start(QUORATE).wait_ready().revision() == revision + bump
        assert_current_revision_is_usable(node)


def assert_current_revision_is_usable(node):
    """Reads at the current revision, and watches from there. This writes one key."""
    revision = node.revision()
    assert node.range(revision=revision)["kvs"]
    with node.open("watch", {"create_request": {"key": b64("next"), "start_revision": revision}}) as stream:
        assert json.loads(stream.readline())["result"]["created"]
        node.put("next")
        result = json.loads(stream.readline())["result"]
        assert [event["kv"]["mod_revision"] for event in result.get("events", [])] == [str(revision + 1)], result
