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


def take_turn(default, disabled, load, clients):
    """The measurement of each mode."""
    default.thaw()
    periodic = run_load(default, load, clients)
    assert all(scrubber["pass_bytes"] for scrubber in default.scrubbers()), "the pass has ended: raise MEGABYTES"
    default.freeze()
    disabled.thaw()
    off = run_load(disabled, load, clients)
    # The second pass follows the first, so that they outlast the load.
    for _ in range(2):
        disabled.nodes[0].request("POST", "/cluster/scrub")
        time.sleep(0.1)
    requested = run_load(disabled, load, clients)
    until("the passes end", lambda: not any(scrubber["requested"] for scrubber in disabled.scrubbers()), 600)
    disabled.freeze()
    return {"off": off, "default": periodic, "requested": requested}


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
        lines = ["", "| load | clients | scrubber | operations/s | ratio | p99, ms | ratio |", "|---|--:|---|--:|--:|--:|--:|"]
        for load, clients in LOADS:
            results = defaultdict(list)
            for _ in range(TURNS):
                for mode, result in take_turn(default, disabled, load, clients).items():
                    results[mode].append(result)
            rates = {mode: median(it.per_second for it in turns) for mode, turns in results.items()}
            p99s = {mode: median(it.p99_ms for it in turns) for mode, turns in results.items()}
            for mode in results:
                rate = f"{rates[mode]:.0f} | {rates[mode] / rates['off']:.2f}"
                lines.append(f"| {load} | {clients} | {mode} | {rate} | {p99s[mode]:.2f} | {p99s[mode] / p99s['off']:.2f} |")
        return "\n".join(lines)
