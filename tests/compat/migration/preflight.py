"""Scenarios of `quorate migrate --check`, beside a running etcd."""

import itertools
import json
import subprocess
import threading

from harness.nodes import until
from nodes import Member, b64, cluster, run
from programs import BINARY, check, start_all


def files_of(node):
    return sorted(path.relative_to(node.data) for path in node.data.rglob("*"))


def under_load(here, etcd):
    """etcd writes, compacts and reuses its pages while the preflight reads them."""
    nodes = start_all(cluster(here, 3), etcd.program, "--backend-batch-interval=5ms")
    for batch in range(100):
        puts = [{"request_put": {"key": b64(f"{batch}/{number}"), "value": b64("v" * 500)}} for number in range(100)]
        nodes[0].call("kv/txn", success=puts)
    is_done = threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count(1)):
            revision = nodes[0].put(f"{number % 100}/0", "w" * 500)
            if number % 300 == 0:
                nodes[0].call("kv/compaction", revision=revision - 200)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for node in nodes * 2:
            before = files_of(node)
            output = check(node, "--auto-tls", f"--audit-log={node.data}/audit", f"--log-outputs={node.data}/log")
            assert "3 voters agree" in output and files_of(node) == before, output
    finally:
        is_done.set()
        writer.join()
    report = json.loads(run(BINARY, "migrate", "--check", "-o", "json", *nodes[0].etcd_flags()))
    checks = {one["check"] for one in report["checks"]}
    assert checks == {"flags", "certificates", "data", "disk space", "alarms", "hashes", "outage"}, report
    assert report["result"] == "ok" and report["outage_s"] > 0, report


def failures(here, etcd):
    nodes = first, _, last = start_all(cluster(here, 3), etcd.program)
    assert "--peer-auto-tls" in check(first, "--peer-auto-tls", fails=True)
    assert "has no data of etcd" in check(Member("missing", here), fails=True)
    assert "another member of etcd is named" in check(first, f"--name={last.name}", fails=True)
    tls = ["--cert-file=missing.pem", "--key-file=missing.pem", f"--listen-client-urls=https://{first.address}"]
    assert "missing.pem" in check(first, *tls, fails=True)
    assert "are free; compact" in check(first, "--reserve-mib=1048576", fails=True)

    last.stop()
    assert f"{last.name} does not respond" in check(first, fails=True)
    last.start(etcd.program).wait_ready()

    def fails_with(text):
        """etcd's database has a change only after its next commit."""
        command = [BINARY, "migrate", "--check", *first.etcd_flags()]
        until(text, lambda: subprocess.run(command, capture_output=True, timeout=300).returncode != 0)
        assert text in check(first, fails=True)

    first.call("maintenance/alarm", action="ACTIVATE", memberID=1, alarm="CORRUPT")
    fails_with("has raised CORRUPT")
    first.call("maintenance/alarm", action="DEACTIVATE", memberID=1, alarm="CORRUPT")
    first.put("k" * 5000)
    first.call("maintenance/defragment")
    fails_with("delete the key")
