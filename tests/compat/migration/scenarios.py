"""scenarios.py QUORATE ETCD_35 ETCD_34 [NAME…]: prints `passed NAME` or `failed NAME` for each scenario.

ETCD_35 and ETCD_34 are folders with etcd and its tools. SEEDS is the number of generated stores for each version.
RELEASE names a binary of 3feb572, for the scenario that upgrades from it.
"""

import glob
import itertools
import os
import random
import shutil
import signal
import socket
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

import continuity
import odd_states
import preflight
from harness.nodes import kill_started, until
from nodes import HTTP, Member, b64, cluster, run
from programs import (
    BINARY,
    JUMP,
    MIGRATE,
    QUORATE,
    SELECTED,
    VERSIONS,
    assert_denied,
    kill_all,
    restore,
    start_all,
    with_client_urls,
)
from stores import add_users, assert_same, contents, fill


def round_trip(here, etcd, seed):
    """etcd → Quorate → etcd → Quorate, by snapshots."""
    first, ours, second, last = (Member(name, here) for name in ["first", "ours", "second", "last"])
    compacted = fill(first.start(etcd.program).wait_ready(), seed)
    add_users(first)
    expected, root = contents(first, compacted), "--user=root:root's"
    file = etcd.save(first, f"{here}/first.db", root)
    assert f'"revision":{first.revision()}' in run(BINARY, "verify", file, "-o", "json")
    restore(file, ours, "--keep-revisions")
    ours.start(QUORATE).wait_ready().login("ann", "ann's").put("a/by ann")
    assert_denied(lambda: ours.put("k"), "permission denied")
    assert_denied(lambda: ours.login("ann", "wrong"), "invalid user ID or password")
    assert_denied(lambda: ours.login("robot", ""), "invalid user ID or password")
    first.put("a/by ann")
    assert_same(contents(first, compacted), contents(ours.login("root", "root's"), compacted))

    compacted = fill(ours, seed + 1000, steps=60) if seed % 2 else compacted
    expected, file = contents(ours, compacted), etcd.save(ours, f"{here}/ours.db", root)
    assert f'"revision":{ours.revision()},' in run(etcd.utl, "snapshot", "status", file, "-w", "json")
    etcd.restore(file, second)
    assert_same(expected, contents(second.start(etcd.program).wait_ready().login("root", "root's"), compacted))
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
    assert_same(contents(second, compacted), contents(last.start(QUORATE).wait_ready().login("root", "root's"), compacted))
    last.call("auth/user/changepw", name="ann", password="new")
    assert "were set in Quorate: ann\n" in run(BINARY, "verify", etcd.save(last, f"{here}/last.db", root))
    assert "marker" in run(BINARY, "verify", f"{last.data}/member/snap/db", fails=True)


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
    until("writes", lambda: len(acknowledged) > 100)
    nodes[2].stop(signal.SIGKILL)
    count = len(acknowledged)
    until("more writes", lambda: len(acknowledged) > count + 50 or not any(writer.is_alive() for writer in writers))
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
    assert sorted(members, key=str) == sorted(until("members", lambda: with_client_urls(nodes[1])), key=str)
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
    until("all members are sealed", lambda: all("sealed etcd's files" in node.log() for node in nodes))
    kill_all(nodes)
    for node in nodes:
        node.start(etcd.program).fails_with("invalid database")

    # A member loses Quorate's files, and keeps etcd's.
    for path in set(glob.glob(f"{nodes[0].data}/*")) - {f"{nodes[0].data}/member"}:
        shutil.rmtree(path) if os.path.isdir(path) else os.remove(path)
    nodes[0].start(MIGRATE).fails_with("that node's data is missing")
    shutil.rmtree(f"{nodes[0].data}/member")
    nodes[0].start(MIGRATE, "--initial-cluster-state=existing")
    start_all(nodes[1:], QUORATE)
    until("it is removed", lambda: nodes[1].call("cluster/member/remove", ID=headers[0]["member_id"]))
    nodes[1].call("cluster/member/add", peerURLs=[nodes[0].peer_url])
    assert nodes[0].wait_ready().revision() == revision + 1


def no_response_before_the_data(here, etcd):
    """Only one member converts its files. The others must not serve clients until they have its snapshot."""
    nodes = start_all(cluster(here, 3), etcd.program)
    for number in range(40):
        revision = nodes[0].put(f"large/{number}", "x" * 1_000_000)
    [node.stop() for node in nodes]
    [node.start(MIGRATE) for node in nodes]

    def first_response(node):
        address = ("127.0.0.1", int(node.url.rpartition(":")[2]))
        until("it listens", lambda: socket.create_connection(address)).close()
        # Unlike a read, this does not wait for the data.
        with HTTP.open(f"{node.url}/metrics", timeout=60) as response:
            metrics = dict(line.rpartition(" ")[::2] for line in response.read().decode().splitlines())
        return metrics["etcd_server_has_leader"], metrics.get("etcd_debugging_mvcc_current_revision")

    with ThreadPoolExecutor(len(nodes)) as pool:
        responses = list(pool.map(first_response, nodes))
    assert responses == [("1", str(revision))] * len(nodes), responses


def in_place_with_changed_members(here, etcd):
    """The flags of the first member name only itself. A member was removed, another is a learner, and a lease ends."""
    nodes = cluster(here, 4)
    for size, node in enumerate(nodes, 1):
        node.cluster = nodes[:size]
    first, flags, ids = (
        nodes[0].start(etcd.program, f"--wal-dir={here}/wal").wait_ready(),
        ["--initial-cluster-state=existing"],
        [],
    )
    for node in nodes[1:]:
        ids.append(
            until("member add", lambda: first.call("cluster/member/add", peerURLs=[node.peer_url], isLearner=True))[
                "member"
            ]["ID"]
        )
        node.start(etcd.program, *flags)
        until("it runs", lambda: node.call("maintenance/status"))
        if node is not nodes[3]:
            until("member promote", lambda: first.call("cluster/member/promote", ID=ids[-1]))
    until("member remove", lambda: first.call("cluster/member/remove", ID=ids[0]))
    until("all have started", lambda: with_client_urls(first) and first.put("a"))
    lease = first.call("lease/grant", TTL=20)["ID"]
    add_users(first)
    revision, members = first.put("leased", lease=lease), with_client_urls(first)
    [node.stop() for node in reversed(nodes)]
    first.start(MIGRATE).fails_with("--wal-dir")
    first.start(MIGRATE, f"--wal-dir={here}/wal")
    [node.start(MIGRATE, *flags) for node in nodes[2:]]
    first.wait_ready().login("root", "root's")
    assert sorted(members, key=str) == sorted(until("the learner joins", lambda: with_client_urls(first)), key=str)
    assert first.events(revision + 1, revision + 1)[0]["type"] == "DELETE"
    until(
        "the expiry seals all members", lambda: all("sealed etcd's files" in node.log() for node in [first, *nodes[2:]])
    )


def on_every_member(here, etcd, tool):
    source, nodes = Member("source", here).start(etcd.program).wait_ready(), cluster(here, 3)
    source.put("old")
    older = etcd.save(source, f"{here}/older.db")
    revision = source.put("new")
    newer = etcd.save(source, f"{here}/newer.db")

    def restore_on(node, file):
        shutil.rmtree(node.data, ignore_errors=True)
        etcd.restore(file, node) if tool == "etcdutl" else restore(file, node, "--every-member")

    for node, file in zip(nodes, [newer, newer, older]):
        restore_on(node, file)
        node.start(QUORATE)
    until("the members refuse each other", lambda: any("starts with other data" in node.log() for node in nodes))
    kill_all(nodes)
    restore_on(nodes[2], newer)
    start_all(nodes, QUORATE)
    first = revision + 1 + (0 if tool == "etcdutl" else JUMP)
    assert [node.put("owner", node.name) for node in nodes] == [first, first + 1, first + 2]
    assert [node.range()["count"] for node in nodes] == ["3"] * 3
    nodes[1].stop()
    restore_on(nodes[1], newer)
    nodes[1].start(QUORATE).fails_with("already belongs to cluster")
    assert until("the others go on", lambda: nodes[0].put("later")) >= first + 3


def on_every_member_without_the_flag(here, etcd):
    source, nodes = Member("source", here).start(QUORATE).wait_ready(), cluster(here, 3)
    source.put("old")
    run(BINARY, "backup", f"{here}/s.db", "--format=etcd", "--api", source.url)
    for node in nodes:
        restore(f"{here}/s.db", node)
    [node.start(QUORATE) for node in nodes]
    for node in nodes:
        until(
            "it notices the others",
            lambda: node.log().count("names a node of another cluster") == 2 and not node.is_ready(),
        )
        assert_denied(lambda: node.put("owner"), "another cluster")
    kill_all(nodes[1:])
    [shutil.rmtree(node.data) for node in nodes[1:]]
    assert until("the first node recovers", lambda: nodes[0].put("owner")) > JUMP


def damaged_snapshots(here, etcd):
    source, rng = Member("source", here).start(etcd.program).wait_ready(), random.Random(1)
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
        node = Member(f"n{number}", here)
        for output in [run(BINARY, "verify", file.name, fails=True), restore(file.name, node, fails=True)]:
            assert output.count("\n") == 1 and ("corrupt" in output or "incomplete" in output), output
        assert not os.path.exists(node.data)


def overlong_key(here, etcd):
    """Intact data that Quorate cannot hold is not reported as corrupt, and etcd starts again."""
    node = Member("source", here).start(etcd.program).wait_ready()
    revision = node.put("k" * 5000)
    node.stop()
    node.start(MIGRATE).fails_with("delete the key")
    assert node.process.returncode == 1
    assert node.start(etcd.program).wait_ready().revision() == revision


def backup_of_etcd(here, etcd):
    source = Member("source", here).start(etcd.program).wait_ready()
    assert "quorate import" in run(BINARY, "backup", f"{here}/backup", "--api", source.url, fails=True)


def scenarios():
    for version, etcd in VERSIONS.items():
        for seed in range(int(os.environ.get("SEEDS", 2))):
            yield f"round-trip-{version}-{seed}", round_trip, etcd, seed
        yield f"in-place-after-a-crash-{version}", in_place_after_a_crash, etcd
        yield f"in-place-with-changed-members-{version}", in_place_with_changed_members, etcd
        yield f"on-every-member-with-etcdutl-{version}", on_every_member, etcd, "etcdutl"
        yield f"nothing-goes-backwards-{version}", continuity.nothing_goes_backwards, etcd
        yield f"stale-flags-and-a-new-name-{version}", continuity.stale_flags_and_a_new_name, etcd
        yield f"forced-survivor-{version}", continuity.forced_survivor, etcd
        yield f"denied-writes-and-odd-names-{version}", odd_states.denied_writes_and_odd_names, etcd
        yield f"v2-keys-{version}", odd_states.v2_keys, etcd
        yield f"diverged-members-{version}", odd_states.diverged_members, etcd
        yield f"preflight-under-load-{version}", preflight.under_load, etcd
    if release := os.environ.get("RELEASE"):
        yield "migrated-by-3feb572", continuity.migrated_by_a_release, VERSIONS["3.5"], release
    yield "watch-after-a-restore", continuity.watch_after_a_restore, VERSIONS["3.5"]
    yield "one-key-twice-in-a-revision", odd_states.one_key_twice_in_a_revision, VERSIONS["3.5"]
    yield "users-only-in-the-wal", odd_states.users_only_in_the_wal, VERSIONS["3.5"]
    yield "voter-that-never-started", odd_states.voter_that_never_started, VERSIONS["3.5"]
    yield "preflight-failures", preflight.failures, VERSIONS["3.5"]
    yield "no-response-before-the-data", no_response_before_the_data, VERSIONS["3.5"]
    yield "on-every-member-with-quorate", on_every_member, VERSIONS["3.5"], "quorate"
    yield "on-every-member-without-the-flag", on_every_member_without_the_flag, VERSIONS["3.5"]
    yield "damaged-snapshots", damaged_snapshots, VERSIONS["3.5"]
    yield "overlong-key", overlong_key, VERSIONS["3.5"]
    yield "backup-of-etcd", backup_of_etcd, VERSIONS["3.5"]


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
            kill_started()
