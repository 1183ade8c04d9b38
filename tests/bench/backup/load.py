"""Measures what archiving costs, with a working and with a failed bucket: see README.md."""

import contextlib
import os
import random
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import NamedTuple

from cluster import Cluster, backup_flags
from harness.load import cpu_s
from harness.s3 import Minio

TURNS = int(os.environ.get("TURNS", 7))
SETS = int(os.environ.get("SETS", 3))
SECONDS = 10
OUTAGE_MINUTES = int(os.environ.get("OUTAGE_MINUTES", 10))
MEMORY_LIMIT_MIB = 512
FLAGS = [f"--memory-limit-mib={MEMORY_LIMIT_MIB}"]
# A node purges its log above 512 MiB. Segments and spares add to that.
WAL_MIB_MAX = 640


class Turn(NamedTuple):
    per_second: float
    p50_ms: float
    p99_ms: float
    cpu_us: float


@contextlib.contextmanager
def remote_bucket():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory, Minio(os.environ["MINIO"], directory) as server:
        yield start_idle(server)


def start_idle(server):
    server.start()
    for thread in os.listdir(f"/proc/{server.process.pid}/task"):
        os.sched_setscheduler(int(thread), os.SCHED_IDLE, os.sched_param(0))
    return server


def run_load(cluster, rate=None, seconds=SECONDS):
    flags = ["--load=kubernetes", "--list-every=0", "--warm-up=1", f"--seconds={seconds}"]
    before_s = cpu_s(cluster.pids())
    row = cluster.bench(*flags, *([f"--rate={rate}"] if rate else []))["update"]
    # The CPU time includes the warm-up and the first write of each key, with and without an archive alike.
    cpu_us = (cpu_s(cluster.pids()) - before_s) * 1e6 / row["succeeded"]
    return Turn(row["per_second"], row["p50_ms"], row["p99_ms"], cpu_us)


def half_of_full_load(cluster):
    return int(median(run_load(cluster, seconds=5).per_second for _ in range(3)) / 2)


def medians(turns):
    return Turn(*map(median, zip(*turns)))


def table(rows):
    lines = ["", "| | updates/s | p50, ms | p99, ms | ratio | CPU, µs | ratio |", "|---|--:|--:|--:|--:|--:|--:|"]
    first = medians(next(iter(rows.values())))
    for name, turns in rows.items():
        it = medians(turns)
        p99 = f"{it.p99_ms:.2f} | {it.p99_ms / first.p99_ms:.2f}"
        cpu = f"{it.cpu_us:.1f} | {it.cpu_us / first.cpu_us:.2f}"
        lines.append(f"| {name} | {it.per_second:.0f} | {it.p50_ms:.2f} | {p99} | {cpu} |")
    for name, turns in rows.items():
        lines.append(f"p99 of each turn, {name}: " + " ".join(f"{turn.p99_ms:.2f}" for turn in turns))
    return "\n".join(lines)


def take_turn(cluster, rate):
    cluster.thaw()
    turn = run_load(cluster, rate)
    cluster.freeze()
    return turn


def take_turns(clusters, rate):
    """The turns of each cluster. The order changes, because a turn leaves work to the disk."""
    rows = {name: [] for name in clusters}
    for _ in range(TURNS):
        for name in random.sample(list(clusters), len(clusters)):
            rows[name].append(take_turn(clusters[name], rate))
    return rows


def measure_set(binary, rate):
    """Returns the turns of three new clusters, and their peak memory."""
    with remote_bucket() as server, contextlib.ExitStack() as stack:
        url = f"{server.url}/cost"
        # The control differs from the first only by chance, so it shows the error of the method.
        extra_flags = {"no archive": [], "control": [], "archive": backup_flags(url)}
        clusters = {}
        for name, flags in extra_flags.items():
            clusters[name] = stack.enter_context(Cluster(binary, name, FLAGS + flags, server.environment()))
            run_load(clusters[name], rate)
            clusters[name].freeze()
        rows = take_turns(clusters, rate)
        archiving = clusters["archive"]
        archiving.thaw()
        archiving.wait_archived()
        assert not archiving.run("backup", "list", url)["timelines"][0]["gaps"]
        return rows, {name: cluster.peak_mib() for name, cluster in clusters.items()}


def cost(binary):
    with Cluster(binary, "full", FLAGS) as cluster:
        rate = half_of_full_load(cluster)
    sets = [measure_set(binary, rate) for _ in range(SETS)]
    names = list(sets[0][0])
    rows = {name: [turn for turns, _ in sets for turn in turns[name]] for name in names}
    memory = ", ".join(f"{name} {max(peaks[name] for _, peaks in sets)} MiB" for name in names)
    return f"{table(rows)}\npeak memory: {memory}"


def base(binary):
    """The first base of a larger store, while the bucket is unreachable until the load runs."""
    megabytes = int(os.environ.get("MEGABYTES", 2000))
    with remote_bucket() as server, Cluster(binary, "base", FLAGS, server.environment()) as cluster:
        rate = half_of_full_load(cluster)
        cluster.fill(megabytes * 1_000_000 // 2048)
        # The disk is still busy with the fill.
        run_load(cluster, rate, seconds=30)
        rows = {"no archive": [run_load(cluster, rate) for _ in range(3)], "during a base": []}
        server.freeze()
        cluster.restart_with(backup_flags(f"{server.url}/base"))
        # The restart has emptied the caches.
        run_load(cluster, rate, seconds=3)
        server.resume()
        started = time.monotonic()
        while not rows["during a base"] or cluster.metric("quorate_backup_lag_seconds") > SECONDS / 2:
            rows["during a base"].append(run_load(cluster, rate, seconds=5))
            assert len(rows["during a base"]) < 100, "the base does not complete"
        took = f"{megabytes} MB took at most {time.monotonic() - started:.0f} s"
        assert cluster.peak_mib() < MEMORY_LIMIT_MIB, f"a node has used {cluster.peak_mib()} MiB"
        return f"{table(rows)}\nthe base of {took}; peak memory {cluster.peak_mib()} MiB"


def wal_mib(cluster):
    def size(path):
        with contextlib.suppress(FileNotFoundError):
            return path.stat().st_size
        return 0

    return max(sum(map(size, Path(node.data).glob("*.seg"))) for node in cluster.nodes) >> 20


def outage(binary):
    with remote_bucket() as server:
        url = f"{server.url}/outage"
        with Cluster(binary, "outage", FLAGS + backup_flags(url), server.environment()) as cluster:
            rate = half_of_full_load(cluster)
            cluster.wait_archived()
            rows = {"before": [run_load(cluster, rate) for _ in range(TURNS)]}
            largest_mib = 0
            for name, fail in [("bucket hangs", server.freeze), ("bucket refuses", server.stop)]:
                fail()
                ends = time.monotonic() + OUTAGE_MINUTES * 30
                while time.monotonic() < ends:
                    rows.setdefault(name, []).append(run_load(cluster, rate))
                    largest_mib = max(largest_mib, wal_mib(cluster))
            lag_s = cluster.metric("quorate_backup_lag_seconds")
            assert largest_mib <= WAL_MIB_MAX, f"a WAL has {largest_mib} MiB"
            assert lag_s > OUTAGE_MINUTES * 50 and cluster.metric("quorate_backup_gaps_total") > 0
            start_idle(server)
            cluster.wait_archived()
            rows["afterwards"] = [run_load(cluster, rate) for _ in range(TURNS)]
            cluster.wait_archived()
            [timeline] = cluster.run("backup", "list", url)["timelines"]
            assert len(timeline["gaps"]) == len(timeline["windows"]) - 1 > 0, timeline
            assert cluster.peak_mib() < MEMORY_LIMIT_MIB, f"a node has used {cluster.peak_mib()} MiB"
            return f"{table(rows)}\nlargest WAL {largest_mib} MiB; peak memory {cluster.peak_mib()} MiB; lag {lag_s:.0f} s"
