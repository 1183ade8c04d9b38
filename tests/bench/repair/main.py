"""The cases of README.md: main.py BINARY [CASE…]"""

import json
import random
import signal
import sys
import time

from cluster import Cluster, Load
from harness.nodes import until
from scrubber_cost import scrubber_cost

FLIPS = 100


def flip_bits(node):
    files = list(node.data.glob("store/values-*"))
    for path in random.choices(files, [path.stat().st_size for path in files], k=FLIPS):
        with open(path, "r+b") as file:
            offset = random.randrange(path.stat().st_size)
            file.seek(offset)
            [byte] = file.read(1)
            file.seek(offset)
            file.write(bytes([byte ^ 1 << random.randrange(8)]))


def hash_at(node):
    node.request("GET", "/kv/large-0")
    return json.loads(node.request("POST", "/v3/maintenance/hashkv", "{}", timeout_s=300)[1])["hash"]


def flips(binary):
    with Cluster(binary, "flips") as cluster:
        cluster.fill()
        with Load(cluster.nodes, reads=True) as load:
            for node in cluster.nodes:
                # A repair would start a rewrite, which removes files.
                node.process.send_signal(signal.SIGSTOP)
                flip_bits(node)
                node.process.send_signal(signal.SIGCONT)
            time.sleep(10)
            by_requests = [scrubber["values_repaired"] for scrubber in cluster.scrubbers()]
            scrub = cluster.run("scrub", "now", f"--api={cluster.nodes[0].address}")
            assert scrub.returncode == 0, scrub.stdout + scrub.stderr
            repaired = [scrubber["values_repaired"] for scrubber in cluster.scrubbers()]
        assert not load.failures, load.failures[:5]
        assert min(repaired) > FLIPS // 2, f"the flips have missed the values: {repaired}"
        assert len({hash_at(node) for node in cluster.nodes}) == 1, "the hashes differ"
        for node in cluster.nodes:
            until(f"{node.name} has stored its copies", lambda: cluster.run("inspect", node.data).returncode == 0, 300)
            assert not node.process.has_ended(), node.log()[-2000:]
        for node in cluster.nodes:
            node.stop()
            inspect = cluster.run("inspect", node.data)
            assert inspect.returncode == 0, inspect.stdout + inspect.stderr
        return f"{repaired} values repaired, {by_requests} of them before the scrub; {len(load.requests)} requests"


def volumes(binary):
    with Cluster(binary, "volumes") as cluster:
        leader = cluster.health()["leader"]
        with Load(cluster.nodes, reads=False) as load:
            for node in sorted(cluster.nodes, key=lambda node: node.name != leader):
                time.sleep(2)
                cluster.lose_volume(node)
                cluster.start(node)
                node.wait_ready()
                cluster.wait_healthy()
        for node in cluster.nodes:
            assert not load.missing_at(node), f"{node.name} lacks acknowledged writes"
        return f"{len(load.written)} acknowledged writes are on all nodes"


def two_volumes(binary):
    with Cluster(binary, "two-volumes") as cluster:
        survivor, *lost = cluster.nodes
        with Load([survivor], reads=False) as before:
            time.sleep(2)
        assert before.written and not before.missing_at(survivor), "the survivor has not caught up"
        survivor.process.send_signal(signal.SIGSTOP)
        for node in lost:
            cluster.lose_volume(node)
        for node in lost:
            cluster.start(node)
        with Load(lost, reads=False) as frozen:
            time.sleep(60)
        survivor.process.send_signal(signal.SIGCONT)
        with Load(cluster.nodes, reads=False) as thawed:
            time.sleep(10)
        assert not frozen.written and not thawed.written, "a write was accepted without a quorum"
        assert not before.missing_at(survivor, "stale"), "the survivor has lost keys"
        return f"{len(frozen.requests) + len(thawed.requests)} writes failed; {len(before.written)} keys survive"


CASES = {"flips": flips, "volumes": volumes, "two-volumes": two_volumes, "scrubber-cost": scrubber_cost}


def main(binary, *names):
    if unknown := set(names) - set(CASES):
        sys.exit(f"there is no case {unknown.pop()}; use some of: {' '.join(CASES)}")
    names = names or ["flips", "volumes", "two-volumes"]
    failed = 0
    for name in names:
        try:
            print(f"ok {name}: {CASES[name](binary)}")
        except (AssertionError, OSError, RuntimeError) as error:
            print(f"FAILED {name}: {error}")
            failed += 1
    print(f"\nRESULT repair: {len(names) - failed} passed, {failed} failed, 0 skipped")
    sys.exit(failed > 0)


main(*sys.argv[1:])
