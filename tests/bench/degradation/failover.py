"""Measures the time from a failure of the leader to the next write: failover.py SETTING QUORATE ETCD_FOLDER"""

import random
import signal
import statistics
import sys
import time
from pathlib import Path

from harness.nodes import until

from cluster import Cluster

RUNS = 9
# Short, so that a write that is forwarded to the failed leader does not hide the election.
ATTEMPT_TIMEOUT_S = 0.025
FAILOVER_S_MAX = 30
# Longer than the time for which a restarted node does not vote.
SETTLE_S = 3
SETTINGS = [
    ("200 to 400 ms", "quorate", []),
    ("200 to 400 ms", "etcd", ["--heartbeat-interval=40", "--election-timeout=200"]),
    ("1,000 to 2,000 ms", "dialect", []),
    ("1,000 to 2,000 ms", "etcd", []),
]


def fail_over(cluster, how, restart):
    """Sends the signal `how` to the leader, and returns the milliseconds until a write succeeds."""
    # The random part keeps the failure out of phase with the heartbeats.
    time.sleep(SETTLE_S + random.random())
    leader, *followers = cluster.assign_roles().values()
    leader.process.send_signal(how)
    failed_s = time.monotonic()
    while all(member.put(ATTEMPT_TIMEOUT_S) for member in followers):
        if time.monotonic() > failed_s + FAILOVER_S_MAX:
            sys.exit(f"no write has succeeded within {FAILOVER_S_MAX} s")
        time.sleep(0.001)
    took_ms = 1000 * (time.monotonic() - failed_s)
    if how == signal.SIGKILL:
        leader.process.wait()
        restart(leader)
    else:
        leader.process.send_signal(signal.SIGCONT)
    until(f"a write succeeds at {leader.name}", lambda: leader.put() is None)
    return took_ms


def main(index, quorate, etcd_folder):
    timeout, system, flags = SETTINGS[int(index)]
    programs = (system, quorate, f"{etcd_folder}/etcd")
    directory = Path(index).absolute()
    directory.mkdir()
    cluster = Cluster(*programs, directory, flags)
    cells = []
    for how in (signal.SIGKILL, signal.SIGSTOP):
        times = [fail_over(cluster, how, lambda member: member.start(*programs, flags)) for _ in range(RUNS)]
        cells.append(f"{statistics.median(times):,.0f} ({min(times):,.0f}–{max(times):,.0f})")
    print(f"| {timeout} | {system} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main(*sys.argv[1:])
