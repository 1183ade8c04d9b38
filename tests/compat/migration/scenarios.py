"""scenarios.py QUORATE ETCD_35 ETCD_34 [NAME…]: prints `passed NAME` or `failed NAME` for each scenario.

ETCD_35 and ETCD_34 are folders with etcd and its tools. SEEDS is the number of generated stores for each version.
"""

import glob
import itertools
import os
import random
import shutil
import signal
import socket
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

from nodes import HTTP, Node, b64, cluster, run, stop_all, until
from stores import add_users, assert_same, contents, fill

BINARY, ETCD35, ETCD34, *SELECTED = sys.argv[1:]
QUORATE = [BINARY, "--dialect=etcd"]
MIGRATE = [*QUORATE, "--migrate-from-etcd"]
JUMP = 10**9


class Etcd:
    def __init__(self, folder, offline_tool):
        self.program = [f"{folder}/etcd", "--bcrypt-cost=4"]
        self.ctl, self.utl = f"{folder}/etcdctl", f"{folder}/{offline_tool}"

    def save(self, node, file, *flags):
        run(self.ctl, "--endpoints", node.url, *flags, "snapshot", "save", file)
        return file

    def restore(self, file, node):
        run(self.utl, "snapshot", "restore", file, *node.identity())


VERSIONS = {"3.5": Etcd(ETCD35, "etcdutl"), "3.4": Etcd(ETCD34, "etcdctl")}


def restore(file, node, *flags, fails=False):
    return run(
        BINARY,
        "restore",
        file,
        "--dialect=etcd",
        *node.identity(),
        f"--listen-peer-urls={node.peer}",
        *flags,
        fails=fails,
    )


def start_all(nodes, program, *flags):
    return [node.ready() for node in [node.start(program, *flags) for node in nodes]]


def kill_all(nodes):
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.process.wait()


def round_trip(here, etcd, seed):
    """etcd → Quorate → etcd → Quorate, by snapshots."""
    first, ours, second, last = (Node(name, here) for name in ["first", "ours", "second", "last"])
    compacted = fill(first.start(etcd.program).ready(), seed)
    add_users(first)
    expected, root = contents(first, compacted), "--user=root:root's"
    file = etcd.save(first, f"{here}/first.db", root)
    assert f'"revision":{first.revision()}' in run(BINARY, "verify", file, "-o", "json")
    restore(file, ours, "--keep-revisions")
    ours.start(QUORATE).ready().login("ann", "ann's").put("a/by ann")
    assert_denied(lambda: ours.put("k"), "permission denied")
    assert_denied(lambda: ours.login("ann", "wrong"), "invalid user ID or password")
    assert_denied(lambda: ours.login("robot", ""), "invalid user ID or password")
    first.put("a/by ann")
    assert_same(contents(first, compacted), contents(ours.login("root", "root's"), compacted))

    compacted = fill(ours, seed + 1000, steps=60) if seed % 2 else compacted
    expected, file = contents(ours, compacted), etcd.save(ours, f"{here}/ours.db", root)
    assert f'"revision":{ours.revision()},' in run(etcd.utl, "snapshot", "status", file, "-w", "json")
    etcd.restore(file, second)
    assert_same(expected, contents(second.start(etcd.program).ready().login("root", "root's"), compacted))
    # etcd can also change the file: this splits and merges its pages.
    compacted = fill(second, seed + 2000, steps=60)
    second.call("maintenance/defragment")
    run(
        BINARY,
        "import",
        f"{here}/backup",
        "--from",
        second.url,
        "--user=root",
        "--password-file=/dev/stdin",
        "--keep-revisions",
        input=b"root's",
    )
    restore(f"{here}/backup", last)
    assert_same(contents(second, compacted), contents(last.start(QUORATE).ready().login("root", "root's"), compacted))
    last.call("auth/user/changepw", name="ann", password="new")
    assert "were set in Quorate: ann\n" in run(BINARY, "verify", etcd.save(last, f"{here}/last.db", root))
    assert "marker" in run(BINARY, "verify", f"{last.dir}/member/snap/db", fails=True)


def assert_denied(action, text):
    try:
        action()
    except OSError as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no error {text!r}")


def in_place_after_a_crash(here, etcd):
    """etcd commits its database rarely, and is killed under load. So acknowledged writes are only in its WAL."""
    nodes = start_all(
        cluster(here, 3),
        etcd.program,
        "--snapshot-count=150",
        "--backend-batch-interval=1h",
        "--backend-batch-limit=1000000",
    )
    compacted = fill(nodes[0], 7)
    expected, headers = contents(nodes[0], compacted), [node.range(count_only=True)["header"] for node in nodes]
    members, acknowledged = nodes[0].call("cluster/member/list")["members"], {}

    def write(writer):
        try:
            for number in itertools.count():
                acknowledged[b64(f"load/{writer}/{number}")] = str(nodes[writer % 2].put(f"load/{writer}/{number}"))
        except OSError:
            pass

    writers = [threading.Thread(target=write, args=[writer]) for writer in range(4)]
    [writer.start() for writer in writers]
    until(lambda: len(acknowledged) > 100, "writes")
    nodes[2].stop(signal.SIGKILL)
    count = len(acknowledged)
    until(lambda: len(acknowledged) > count + 50 or not any(writer.is_alive() for writer in writers), "more writes")
    kill_all(nodes)
    [writer.join() for writer in writers]

    nodes[0].start(QUORATE).fails_with("--migrate-from-etcd")
    for node, before in zip(start_all(nodes, MIGRATE), headers):
        response = node.range()
        assert [response["header"][id] for id in ["cluster_id", "member_id"]] == [
            before[id] for id in ["cluster_id", "member_id"]
        ]
        assert acknowledged.items() <= {kv["key"]: kv["mod_revision"] for kv in response["kvs"]}.items(), (
            "a write is lost"
        )
    assert not any("applied 0 later entries" in node.log() for node in nodes), "the database had every write"
    assert sorted(members, key=str) == sorted(until(lambda: with_client_urls(nodes[1]), "members"), key=str)
    found = contents(nodes[2], compacted)
    assert expected.items() <= found.items()

    # Nothing was written, so etcd starts again, and Quorate after it.
    kill_all(nodes)
    revision = start_all(nodes, etcd.program)[0].put("after the rollback")
    nodes[0].process, running = None, nodes[0].process
    nodes[0].start(MIGRATE).fails_with("etcd or another node is running")
    nodes[0].process = running
    [node.stop() for node in nodes]
    assert start_all(nodes, MIGRATE)[1].put("the first write") == revision + 1
    assert len(nodes[2].events(revision, revision + 1)) == 2
    until(lambda: all("sealed etcd's files" in node.log() for node in nodes), "all members are sealed")
    kill_all(nodes)
    for node in nodes:
        node.start(etcd.program).fails_with("invalid database")

    # A member loses Quorate's files, and keeps etcd's.
    for path in set(glob.glob(f"{nodes[0].dir}/*")) - {f"{nodes[0].dir}/member"}:
        shutil.rmtree(path) if os.path.isdir(path) else os.remove(path)
    until(lambda log=nodes[0].start(MIGRATE).log: "serving the API" in log(), "it has an identity")
    nodes[0].stop()
    nodes[0].start(MIGRATE)
    start_all(nodes[1:], QUORATE)
    assert "has lost its data" in nodes[0].log()
    until(lambda: nodes[1].call("cluster/member/remove", ID=headers[0]["member_id"]), "it is removed")
    nodes[1].call("cluster/member/add", peerURLs=[nodes[0].peer])
    assert nodes[0].ready().revision() == revision + 1


def no_response_before_the_data(here, etcd):
    """Only one member converts its files. The others must not serve clients until they have its snapshot."""
    nodes = start_all(cluster(here, 3), etcd.program)
    for number in range(40):
        revision = nodes[0].put(f"large/{number}", "x" * 1_000_000)
    [node.stop() for node in nodes]
    [node.start(MIGRATE) for node in nodes]

    def first_response(node):
        address = ("127.0.0.1", int(node.url.rpartition(":")[2]))
        until(lambda: socket.create_connection(address), "it listens").close()
        # Unlike a read, this does not wait for the data.
        with HTTP.open(f"{node.url}/metrics", timeout=60) as response:
            metrics = dict(line.rpartition(" ")[::2] for line in response.read().decode().splitlines())
        return metrics["etcd_server_has_leader"], metrics.get("etcd_debugging_mvcc_current_revision")

    with ThreadPoolExecutor(len(nodes)) as pool:
        responses = list(pool.map(first_response, nodes))
    assert responses == [("1", str(revision))] * len(nodes), responses


def with_client_urls(node):
    members = node.call("cluster/member/list")["members"]
    return all("clientURLs" in member for member in members) and members


def in_place_with_changed_members(here, etcd):
    """The flags of the first member name only itself. A member was removed, another is a learner, and a lease ends."""
    nodes = cluster(here, 4)
    for size, node in enumerate(nodes, 1):
        node.cluster = nodes[:size]
    first, flags, ids = (
        nodes[0].start(etcd.program, f"--wal-dir={here}/wal").ready(),
        ["--initial-cluster-state=existing"],
        [],
    )
    for node in nodes[1:]:
        ids.append(
            until(lambda: first.call("cluster/member/add", peerURLs=[node.peer], isLearner=True), "member add")[
                "member"
            ]["ID"]
        )
        node.start(etcd.program, *flags)
        until(lambda: node.call("maintenance/status"), "it runs")
        if node is not nodes[3]:
            until(lambda: first.call("cluster/member/promote", ID=ids[-1]), "member promote")
    until(lambda: first.call("cluster/member/remove", ID=ids[0]), "member remove")
    until(lambda: with_client_urls(first) and first.put("a"), "all have started")
    lease = first.call("lease/grant", TTL=20)["ID"]
    add_users(first)
    revision, members = first.put("leased", lease=lease), with_client_urls(first)
    [node.stop() for node in reversed(nodes)]
    first.start(MIGRATE).fails_with("--wal-dir")
    first.start(MIGRATE, f"--wal-dir={here}/wal")
    [node.start(MIGRATE, *flags) for node in nodes[2:]]
    first.ready().login("root", "root's")
    assert sorted(members, key=str) == sorted(until(lambda: with_client_urls(first), "the learner joins"), key=str)
    assert first.events(revision + 1, revision + 1)[0]["type"] == "DELETE"
    until(
        lambda: all("sealed etcd's files" in node.log() for node in [first, *nodes[2:]]), "the expiry seals all members"
    )


def on_every_member(here, etcd, tool):
    source, nodes = Node("source", here).start(etcd.program).ready(), cluster(here, 3)
    source.put("old")
    older = etcd.save(source, f"{here}/older.db")
    revision = source.put("new")
    newer = etcd.save(source, f"{here}/newer.db")

    def restore_on(node, file):
        shutil.rmtree(node.dir, ignore_errors=True)
        etcd.restore(file, node) if tool == "etcdutl" else restore(file, node, "--every-member")

    for node, file in zip(nodes, [newer, newer, older]):
        restore_on(node, file)
        node.start(QUORATE)
    until(lambda: any("starts with other data" in node.log() for node in nodes), "the members refuse each other")
    kill_all(nodes)
    restore_on(nodes[2], newer)
    start_all(nodes, QUORATE)
    first = revision + 1 + (0 if tool == "etcdutl" else JUMP)
    assert [node.put("owner", node.name) for node in nodes] == [first, first + 1, first + 2]
    assert [node.range()["count"] for node in nodes] == ["3"] * 3
    nodes[1].stop()
    restore_on(nodes[1], newer)
    nodes[1].start(QUORATE).fails_with("already belongs to cluster")
    assert until(lambda: nodes[0].put("later"), "the others go on") >= first + 3


def on_every_member_without_the_flag(here, etcd):
    source, nodes = Node("source", here).start(QUORATE).ready(), cluster(here, 3)
    source.put("old")
    run(BINARY, "backup", f"{here}/s.db", "--format=etcd", "--api", source.url)
    for node in nodes:
        restore(f"{here}/s.db", node)
    [node.start(QUORATE) for node in nodes]
    for node in nodes:
        until(
            lambda: node.log().count("names a node of another cluster") == 2 and not node.is_healthy(),
            "it notices the others",
        )
        assert_denied(lambda: node.put("owner"), "another cluster")
    kill_all(nodes[1:])
    [shutil.rmtree(node.dir) for node in nodes[1:]]
    assert until(lambda: nodes[0].put("owner"), "the first node recovers") > JUMP


def damaged_snapshots(here, etcd):
    source, rng = Node("source", here).start(etcd.program).ready(), random.Random(1)
    fill(source, 3)
    with open(etcd.save(source, f"{here}/whole.db"), "rb") as file:
        whole = file.read()
    assert "intact" in run(BINARY, "verify", "-", input=whole)
    assert "no SHA-256" in run(BINARY, "verify", "-", input=whole[:-32])
    flipped = lambda at: whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]
    cases = [whole[:-1], whole[:8192], whole[:20_000], whole + b"x"] + [
        flipped(rng.randrange(len(whole))) for _ in range(5)
    ]
    # Without the hash, every page claims to be as long as possible.
    cases.append(
        b"".join(
            whole[at : at + 12] + b"\xff" * 4 + whole[at + 16 : at + 4096] for at in range(0, len(whole) - 32, 4096)
        )
    )
    for number, case in enumerate(cases):
        with open(f"{here}/damaged.db", "wb") as file:
            file.write(case)
        node = Node(f"n{number}", here)
        for output in [run(BINARY, "verify", file.name, fails=True), restore(file.name, node, fails=True)]:
            assert output.count("\n") == 1 and ("corrupt" in output or "incomplete" in output), output
        assert not os.path.exists(node.dir)


def overlong_key(here, etcd):
    """Intact data that Quorate cannot hold is not reported as corrupt, and etcd starts again."""
    node = Node("source", here).start(etcd.program).ready()
    revision = node.put("k" * 5000)
    node.stop()
    node.start(MIGRATE).fails_with("delete the key")
    assert node.process.returncode == 1
    assert node.start(etcd.program).ready().revision() == revision


def backup_of_etcd(here, etcd):
    source = Node("source", here).start(etcd.program).ready()
    assert "quorate import" in run(BINARY, "backup", f"{here}/backup", "--api", source.url, fails=True)


def scenarios():
    for version, etcd in VERSIONS.items():
        for seed in range(int(os.environ.get("SEEDS", 2))):
            yield f"round-trip-{version}-{seed}", round_trip, etcd, seed
        yield f"in-place-after-a-crash-{version}", in_place_after_a_crash, etcd
        yield f"in-place-with-changed-members-{version}", in_place_with_changed_members, etcd
        yield f"on-every-member-with-etcdutl-{version}", on_every_member, etcd, "etcdutl"
    yield "no-response-before-the-data", no_response_before_the_data, VERSIONS["3.5"]
    yield "on-every-member-with-quorate", on_every_member, VERSIONS["3.5"], "quorate"
    yield "on-every-member-without-the-flag", on_every_member_without_the_flag, VERSIONS["3.5"]
    yield "damaged-snapshots", damaged_snapshots, VERSIONS["3.5"]
    yield "overlong-key", overlong_key, VERSIONS["3.5"]
    yield "backup-of-etcd", backup_of_etcd, VERSIONS["3.5"]


signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
for name, scenario, *arguments in scenarios():
    if not SELECTED or any(part in name for part in SELECTED):
        os.mkdir(name)
        try:
            scenario(os.path.abspath(name), *arguments)
            print("passed", name, flush=True)
        except Exception:
            traceback.print_exc()
            print("failed", name, flush=True)
        finally:
            stop_all()
