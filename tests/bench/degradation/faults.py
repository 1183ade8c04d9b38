"""Imposes the condition of a row on a running cluster. Nothing is repaired: a condition ends with its trial."""

import signal
import threading
import time
from pathlib import Path

from harness.nodes import Process, until

import network
from rows import LEADER

# Longer than any trial.
HUNG_SYNC_MS = 3_600_000
STARVED_RUNS_S = 0.05
STARVED_STOPS_S = 0.45


def impose(row, members):
    """`members` maps each role to its member."""
    for role in row.slow_disks:
        delay_syncs(members[role], row.sync_ms)
    for role in row.hung_disks:
        delay_syncs(members[role], HUNG_SYNC_MS)
    if row.round_trip_ms:
        network.delay([member.host for member in members.values()], row.round_trip_ms / 2)
    for sender, receiver in row.cuts:
        network.cut(members[sender].host, members[receiver].host)
    if row.starves_leader:
        threading.Thread(target=starve, args=[members[LEADER].process], daemon=True).start()


def delay_syncs(member, delay_ms):
    pid = member.process.pid
    command = ["strace", "--follow-forks", "--quiet=all", "--output=/dev/null", f"--attach={pid}"]
    command += ["--trace=fsync,fdatasync", f"--inject=fsync,fdatasync:delay_enter={delay_ms}ms"]
    member.tracer = Process(command)

    def is_attached():
        threads = Path(f"/proc/{pid}/task").iterdir()
        return all(f"TracerPid:\t{member.tracer.pid}\n" in (thread / "status").read_text() for thread in threads)

    until(f"strace traces all threads of {member.name}", is_attached)


def starve(process):
    while not process.has_ended():
        process.send_signal(signal.SIGSTOP)
        time.sleep(STARVED_STOPS_S)
        process.send_signal(signal.SIGCONT)
        time.sleep(STARVED_RUNS_S)
