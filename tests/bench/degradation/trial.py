"""Runs one row on one system: trial.py ROW SYSTEM QUORATE ETCD_FOLDER

main.py starts it in namespaces of its own. It leaves the nodes' logs, `calls.txt` and `observation.pickle` in the
current directory.
"""

import pickle
import shutil
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import faults
from cluster import Cluster
from observation import Kill, Observation
from probes import Probes
from rows import LEADER, ROLES, ROWS

OBSERVED_S = 30
BEFORE_KILL_S = 8
AFTER_KILL_S = 40
WRITE_PAUSE_S = 0.1
COMMAND_PAUSE_S = 2


def observe(row, system, cluster, quorate, etcdctl):
    members = cluster.assign_roles()
    first_term = cluster.term()
    faults.impose(row, members)
    probes = Probes(members, quorate, etcdctl)
    is_over = threading.Event()

    with ThreadPoolExecutor(max_workers=len(ROLES) + 2) as pool:
        repeat = partial(pool.submit, call_until, is_over)
        clients = [repeat(partial(probes.write, role), WRITE_PAUSE_S) for role in ROLES]
        endpoint_healths = repeat(probes.endpoint_health, COMMAND_PAUSE_S)
        statuses = repeat(probes.status, COMMAND_PAUSE_S) if system != "etcd" else None
        try:
            kill = None
            if row.kills_leader:
                time.sleep(BEFORE_KILL_S)
                kill = kill_leader(cluster, members, probes)
            time.sleep(AFTER_KILL_S if kill else OBSERVED_S)
            end_s = probes.now_s()
        finally:
            is_over.set()
        last_term = cluster.term()

    return Observation(
        names={role: member.name for role, member in members.items()},
        end_s=end_s,
        kill=kill,
        elections=None if last_term is None else last_term - first_term,
        writes=[write for client in clients for write in client.result()],
        statuses=statuses.result() if statuses else [],
        endpoint_healths=endpoint_healths.result(),
    )


def call_until(is_over, call, pause_s):
    results = [call()]
    while not is_over.wait(pause_s):
        results.append(call())
    return results


def kill_leader(cluster, members, probes):
    """The condition may have deposed the leader. If it has no successor yet, it is killed all the same."""
    leader = cluster.leader() or members[LEADER]
    [role] = [role for role, member in members.items() if member is leader]
    kill = Kill(probes.now_s(), role)
    leader.kill()
    return kill


def check_processes(cluster, observation):
    """If a node or its strace has exited, the trial was not that of its row."""
    survivors = [name for role, name in observation.names.items() if not observation.is_killed(role)]
    for member in cluster.members:
        if member.name not in survivors:
            continue
        if member.process.has_ended():
            sys.exit(f"{member.name} exited with status {member.process.returncode}:\n{member.log()[-2000:]}")
        if member.tracer and member.tracer.has_ended():
            sys.exit(f"the strace of {member.name} exited with status {member.tracer.returncode}")


def write_calls(observation, path):
    calls = [*observation.writes, *observation.statuses, *observation.endpoint_healths]
    lines = [f"{observation.names}, kill: {observation.kill}"]
    for call in sorted(calls, key=lambda call: call.start_s):
        outcome = {name: value for name, value in vars(call).items() if name not in ("start_s", "end_s")}
        lines.append(f"{call.start_s:6.2f} to {call.end_s:6.2f} s  {type(call).__name__} {outcome}")
    path.write_text("\n".join(lines) + "\n")


def main(row_name, system, quorate, etcd_folder):
    [row] = [row for row in ROWS if row.name == row_name]
    cluster = Cluster(system, quorate, f"{etcd_folder}/etcd", Path.cwd())
    observation = observe(row, system, cluster, quorate, f"{etcd_folder}/etcdctl")
    write_calls(observation, Path("calls.txt"))
    check_processes(cluster, observation)
    Path("observation.pickle").write_bytes(pickle.dumps(observation))
    for member in cluster.members:
        member.kill()
    # The WAL files that etcd preallocates would add up to gigabytes.
    for member in cluster.members:
        shutil.rmtree(member.data)


if __name__ == "__main__":
    main(*sys.argv[1:])
