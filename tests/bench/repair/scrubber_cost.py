"""Measures what the scrubber costs clients: see README.md."""

import time
from collections import defaultdict
from statistics import median

from cluster import Cluster
from harness.load import measure
from harness.nodes import until

LOADS = [("put", 1), ("put", 64), ("range", 64)]
TURNS = 5
SECONDS = 4


def run_load(cluster, load, clients):
    addresses = [node.address for node in cluster.nodes]
    pids = [node.process.pid for node in cluster.nodes]
    return measure(cluster.binary, load, clients, 1, SECONDS, addresses, pids)


def take_turn(cluster, load, clients):
    cluster.thaw()
    result = run_load(cluster, load, clients)
    is_scrubbing = [scrubber["pass_bytes"] is not None for scrubber in cluster.scrubbers()]
    assert is_scrubbing == [scrubber["periodic"] for scrubber in cluster.scrubbers()], "a pass has ended: raise MEGABYTES"
    cluster.freeze()
    return result


def run_with_requested_pass(cluster, load, clients):
    # This pass follows one that is in progress, so that the scrubbers work throughout.
    cluster.nodes[0].request("POST", "/cluster/scrub")
    return run_load(cluster, load, clients)


def rows(load, clients, results):
    rates = {mode: median(it.per_second for it in turns) for mode, turns in results.items()}
    p99s = {mode: median(it.p99_ms for it in turns) for mode, turns in results.items()}
    for mode in results:
        rate = f"{rates[mode]:.0f} | {rates[mode] / rates['off']:.2f}"
        yield f"| {load} | {clients} | {mode} | {rate} | {p99s[mode]:.2f} | {p99s[mode] / p99s['off']:.2f} |"


def scrubber_cost(binary):
    with Cluster(binary, "default") as default, Cluster(binary, "disabled", "--scrub-mib-per-second=0") as disabled:
        default.fill()
        disabled.fill()
        # A pass that has begun on a smaller store could end too early.
        for node in default.nodes + disabled.nodes:
            node.stop()
        for cluster in (default, disabled):
            for node in cluster.nodes:
                cluster.start(node)
            cluster.wait_healthy()
        disabled.freeze()
        until("the first pass", lambda: time.sleep(1) or all(it["pass_bytes"] for it in default.scrubbers()))
        default.freeze()
        results = {load: defaultdict(list) for load in LOADS}
        for load in LOADS:
            for _ in range(TURNS):
                results[load]["off"].append(take_turn(disabled, *load))
                results[load]["default"].append(take_turn(default, *load))
        # Last, because a pass takes far longer than a turn.
        disabled.thaw()
        for load in LOADS:
            results[load]["requested"] = [run_with_requested_pass(disabled, *load) for _ in range(TURNS)]
        lines = ["", "| load | clients | scrubber | operations/s | ratio | p99, ms | ratio |", "|---|--:|---|--:|--:|--:|--:|"]
        return "\n".join(lines + [row for load in LOADS for row in rows(*load, results[load])])
