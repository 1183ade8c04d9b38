"""The ledger of a request: CPU time, context switches and system calls of each thread of three nodes."""

import re
import statistics
import subprocess
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.load import measure as run_load
from harness.nodes import Node, as_cluster

# The load and its clients.
COLUMNS = {"put, 1 client": ("put", 1), "put, 256 clients": ("put", 256), "read, 256 clients": ("range", 256)}
# Whether the node leads, the start of the thread's name, its label, and the system calls that one put cannot avoid.
THREADS = [
    (True, "tokio", "leader, tokio workers: HTTP/2, gRPC, admission", 2),
    (True, "consensus", "leader, `consensus`: openraft, peer connections", 4),
    (True, "log", "leader, `log`: append and sync", 2),
    (True, "apply", "leader, `apply`: the state machine", 0),
    (True, "store", "leader, `store`: commits", 0),
    (False, "consensus", "each follower, `consensus`", 2),
    (False, "log", "each follower, `log`", 2),
    (False, "apply", "each follower, `apply`", 0),
    (False, "store", "each follower, `store`", 0),
]


@contextmanager
def cluster(binary):
    """Yields the API addresses and the process ids of three new nodes."""
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        nodes = as_cluster(Node(f"n{number}", directory) for number in range(3))
        for node in nodes:
            stack.enter_context(node.spawn([binary, *node.quorate_flags()]))
        for node in nodes:
            node.wait_ready()
        yield [node.address for node in nodes], [node.process.pid for node in nodes]


def threads(pids):
    """Yields the process, the name and the /proc directory of each thread that lives as long as its process."""
    for pid in pids:
        for task in Path(f"/proc/{pid}/task").iterdir():
            try:
                yield pid, (task / "comm").read_text().split("-")[0].strip(), task
            except OSError:
                pass


def scheduler_totals(pids):
    totals = Counter()
    for pid, name, task in threads(pids):
        cpu_ns, _, switches = map(int, (task / "schedstat").read_text().split())
        totals.update({(pid, name, "us"): cpu_ns / 1000, (pid, name, "switches"): switches})
    return totals


@contextmanager
def system_calls(pids, totals):
    """Adds the system calls of each thread to `totals`."""
    owners = {task.name: (pid, name, "calls") for pid, name, task in threads(pids)}
    with tempfile.NamedTemporaryFile("r") as trace:
        with subprocess.Popen(["strace", "-qfo", trace.name, "-e", "raw=all", "-p", ",".join(map(str, pids))]) as strace:
            time.sleep(0.5)
            try:
                yield
            finally:
                strace.terminate()
        totals.update(owners[thread] for thread in re.findall(r"^(\d+) +\w+\(", trace.read(), re.MULTILINE) if thread in owners)


def measure(binary, load, clients, seconds):
    """Returns the figures of one request, by whether the node leads, the thread, and the unit."""
    with cluster(binary) as (apis, pids):

        def run():
            # No warm-up: its CPU time would be counted, but not its requests.
            return run_load(binary, load, clients, 0, seconds, apis, pids).operations

        before = scheduler_totals(pids)
        requests = run()
        each = {key: total / requests for key, total in (scheduler_totals(pids) - before).items()}
        # Tracing slows the nodes, which would change the size of batches. A single client has none.
        if clients == 1:
            with system_calls(pids, calls := Counter()):
                requests = run()
            each |= {key: total / requests for key, total in calls.items()}
    leader, figures = max(pids, key=lambda pid: each.get((pid, "tokio", "us"), 0)), Counter()
    for (pid, name, unit), figure in each.items():
        figures[pid == leader, name, unit] += figure if pid == leader else figure / 2
    return figures


def run_turn(binary, seconds):
    return {column: measure(binary, load, clients, seconds) for column, (load, clients) in COLUMNS.items()}


def table(turns):
    single = next(iter(COLUMNS))
    rows = [f"| thread | {' | '.join(COLUMNS)} | system calls, 1 client | unavoidable |", "|---|" + "--:|" * (len(COLUMNS) + 2)]
    for leads, name, label, unavoidable in THREADS:

        def median(column, unit):
            return statistics.median(turn[column][leads, name, unit] for turn in turns)

        cells = [f"{us:.1f} ({median(column, 'switches'):.2f})" if (us := median(column, "us")) >= 0.1 else "" for column in COLUMNS]
        rows.append(f"| {label} | {' | '.join(cells)} | {median(single, 'calls'):.1f} | {unavoidable} |")
    return "\n".join(rows)
