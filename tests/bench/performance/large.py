"""Large stores on Quorate and on etcd: the Kubernetes workload, and etcd's snapshots."""

import json
import os
import re
import shutil
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from harness.nodes import Node, as_cluster


class Size(NamedTuple):
    keys: int
    value_bytes: int

    def __str__(self):
        return f"{self.keys:,} × {self.value_bytes:,} B"


# SHRINK divides the numbers of keys, to try this script.
SHRINK = int(os.environ.get("SHRINK", 1))
OBJECTS = Size(200_000 // SHRINK, 3_000)
SMALL_VALUES = Size(1_000_000 // SHRINK, 512)
SNAPSHOT = Size(1_000_000 // SHRINK, 256)
TURN_S = max(20 // SHRINK, 2)
STEADY_RATE = 500


class Quorate:
    def __init__(self, binary):
        self.binary = binary

    def start(self, node):
        return node.spawn([self.binary, *node.quorate_flags()])

    def restore(self, file, node):
        return [self.binary, "restore", file, f"--name={node.name}", f"--data-dir={node.data}", f"--peer-url={node.peer_url}"]


class Etcd:
    def __init__(self, folder):
        self.server = Path(folder, "etcd")
        self.etcdctl = Path(folder, "etcdctl")

    def start(self, node):
        """The settings of a large Kubernetes cluster. With its default quota, etcd would reject the load."""
        return node.spawn([self.server, *node.etcd_flags(), f"--quota-backend-bytes={64 << 30}", "--snapshot-count=10000"])

    def restore(self, file, node):
        return [self.etcdctl, "snapshot", "restore", file, *node.etcd_identity()]


@contextmanager
def cluster(system, size=3):
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        nodes = as_cluster(Node(f"n{number}", directory) for number in range(size))
        for node in nodes:
            stack.enter_context(system.start(node))
        yield [node.wait_ready() for node in nodes]


def device_bytes():
    """The bytes that the temporary directory's device has written. /proc/PID/io can overstate them many times."""
    os.sync()
    device = os.stat(tempfile.gettempdir()).st_dev
    sectors = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6]
    return 512 * int(sectors)


def peak_mib(nodes):
    statuses = [Path(f"/proc/{node.process.pid}/status").read_text() for node in nodes]
    return sum(int(re.search(r"VmHWM:\s*(\d+)", status)[1]) for status in statuses) >> 10


class KubernetesRun:
    """One run of `quorate bench --load kubernetes`."""

    def __init__(self, binary, nodes, size, seconds, flags):
        command = [binary, "bench", "--load=kubernetes", "--clients=256", "--warm-up=0", "--output=json", *flags]
        command += [f"--keys={size.keys}", f"--value-bytes={size.value_bytes}", f"--seconds={seconds}"]
        command += ["--api=" + ",".join(node.address for node in nodes)]
        self.rates = []
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as bench:
            for line in bench.stderr:
                if loaded := re.match(r"wrote them in ([\d.]+) s", line):
                    self.load_s = float(loaded[1])
                    bytes_before = device_bytes()
                elif progress := re.search(r"(\d+) operations/s", line):
                    self.rates.append(int(progress[1]))
                else:
                    print(line, end="", flush=True)
            output = bench.stdout.read()
        if bench.returncode:
            raise RuntimeError(f"the benchmark has failed with status {bench.returncode}")
        self.device_bytes = device_bytes() - bytes_before
        self.rows = {row["operation"]: row for row in json.loads(output)}

    def median_rate(self):
        """The median of the rates of its turns."""
        starts = range(0, len(self.rates) - TURN_S // 2, TURN_S)
        return statistics.median(statistics.mean(self.rates[start : start + TURN_S]) for start in starts)


def full_load(binary, system, size, turns):
    with cluster(system) as nodes:
        run = KubernetesRun(binary, nodes, size, turns * TURN_S, ["--list-every=0"])
        updates = run.rows["update"]
        return {
            "initial load, s": run.load_s,
            "updates/s": run.median_rate(),
            "update latency p99, ms": updates["p99_ms"],
            "watch delay p99, ms": run.rows["event"]["p99_ms"],
            "failed updates": updates["errors"],
            "device writes per update and node, KB": run.device_bytes / updates["succeeded"] / len(nodes) / 1000,
            "peak memory of three nodes, MiB": peak_mib(nodes),
        }


def steady_load(binary, system, *flags):
    """A list that outlasts the run is not counted."""
    with cluster(system) as nodes:
        flags = [f"--rate={STEADY_RATE}", "--list-every=1", "--compact-every=30", *flags]
        run = KubernetesRun(binary, nodes, OBJECTS, 2 * TURN_S, flags)
    lists = run.rows["list"]
    return {
        "full list, s": lists["p50_ms"] / 1000 if lists["succeeded"] else None,
        "update latency p99, ms": run.rows["update"]["p99_ms"],
    }


def timed(action):
    os.sync()
    started = time.monotonic()
    action()
    return time.monotonic() - started


def snapshots(binary, quorate, etcd, turns):
    """Returns the figures of Quorate and of etcd. Both restore the snapshot that etcd has saved."""

    def run(command):
        subprocess.run(command, check=True, capture_output=True)

    def save(node, file):
        return timed(lambda: run([etcd.etcdctl, f"--endpoints={node.address}", "snapshot", "save", file]))

    def restore(system, file):
        with Node("restored", file.parent) as node:
            seconds = timed(lambda: (run(system.restore(file, node)), system.start(node).wait_ready()))
        shutil.rmtree(node.data)
        return seconds

    saves = {}
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "snapshot.db")
        for system in (quorate, etcd):
            with cluster(system, size=1) as nodes:
                KubernetesRun(binary, nodes, SNAPSHOT, 1, ["--list-every=0", "--rate=1"])
                saves[system] = statistics.median(save(nodes[0], file) for _ in range(turns))
        restores = [[restore(system, file) for system in saves] for _ in range(turns)]
    medians = map(statistics.median, zip(*restores))
    return [
        {"`etcdctl snapshot save`, s": saved, "restore and start until ready, s": restored}
        for saved, restored in zip(saves.values(), medians)
    ]


def cell(figure):
    if figure is None:
        return "did not end"
    return f"{figure:,.0f}" if figure >= 100 or isinstance(figure, int) else f"{figure:.1f}"


def table(columns):
    """`columns` maps a heading to the figures of one or more systems, which share a cell."""
    rows = [f"| | {' | '.join(map(str, columns))} |", "|---|" + "--:|" * len(columns)]
    for name in next(iter(columns.values()))[0]:
        cells = [" / ".join(cell(figures[name]) for figures in systems) for systems in columns.values()]
        rows.append(f"| {name} | {' | '.join(cells)} |")
    print(*rows, sep="\n", flush=True)
    return "\n".join(rows)


def measure(binary, etcd_folder, turns):
    """Returns the tables of the full load, the steady load and the snapshots."""
    quorate = Quorate(binary)
    etcd = Etcd(etcd_folder)
    full = {size: [full_load(binary, system, size, turns) for system in (quorate, etcd)] for size in (OBJECTS, SMALL_VALUES)}
    full = table(full)
    steady = {
        "Quorate, `RangeStream`": [steady_load(binary, quorate, "--range-stream")],
        "Quorate, pages of 500": [steady_load(binary, quorate)],
        "etcd, pages of 500": [steady_load(binary, etcd)],
    }
    steady = table(steady)
    ours, theirs = snapshots(binary, quorate, etcd, turns)
    return full, steady, table({"Quorate": [ours], "etcd": [theirs]})
