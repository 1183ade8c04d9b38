"""Runs a gRPC load of `quorate bench` on the leader of Quorate or etcd, and measures the processes. Needs curl.

    python3 -m harness.load BINARY LOAD CLIENTS WARM-UP SECONDS HOST:PORT,… PID,… [FOLDER WITH CERTIFICATES]

prints the fields of `Measurement` on one line.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from . import protobuf
from .nodes import Process

# The load `leases` has a fixed rate, a third of this number per second, which a slow machine may not sustain.
LEASES = int(os.environ.get("LEASES", 100_000))
# The prefix of a gRPC message of length 0.
EMPTY_MESSAGE = bytes(5)


class LoadError(Exception):
    pass


class Measurement(NamedTuple):
    """Excludes the warm-up. Without a warm-up, the CPU times include the preparation of the clients."""

    per_second: float
    p99_ms: float
    # CPU time for one operation.
    nodes_us: float
    client_us: float
    nodes_resident_mb: int
    operations: int


class Leader(NamedTuple):
    url: str
    term: int


def measure(binary, load, clients, warm_up_s, seconds, addresses, pids, tls=None):
    """`tls` is a folder with ca.pem, client.pem and client-key.pem. An error or an election raises LoadError."""
    urls = [f"{'https' if tls else 'http'}://{address}" for address in addresses]
    # curl and quorate have the same flags.
    tls_flags = ["--cacert", f"{tls}/ca.pem", "--cert", f"{tls}/client.pem", "--key", f"{tls}/client-key.pem"] if tls else []
    leader = find_leader(urls, tls_flags)
    command = [binary, "bench", f"--api={leader.url}", f"--load={load}", f"--clients={clients}", f"--leases={LEASES}"]
    command += [f"--warm-up={warm_up_s}", f"--seconds={seconds}", "--output=json", *tls_flags]

    nodes_before_s = cpu_s(pids)
    client_before_s = None if warm_up_s else 0
    line = ""
    with Process(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as bench:
        for line in bench.stderr:
            if line.startswith(f"warming up: {warm_up_s} of "):
                nodes_before_s = cpu_s(pids)
                client_before_s = cpu_s([bench.pid])
        nodes_after_s = cpu_s(pids)
        # The process has exited, but stays in /proc until it is reaped.
        client_after_s = cpu_s([bench.pid])
        output = bench.stdout.read()
        if bench.wait() != 0:
            raise LoadError(f"exit status {bench.returncode}: {line.strip()}")
    memory_mb = resident_mb(pids)

    [row] = json.loads(output)
    if row["errors"]:
        raise LoadError(f"{row['errors']} errors; {line.strip()}")
    if client_before_s is None:
        raise LoadError("bench did not report the end of its warm-up")
    if find_leader(urls, tls_flags) != leader:
        raise LoadError("there was an election meanwhile: measure again on a quiet machine")
    operations = row["succeeded"]
    nodes_us = (nodes_after_s - nodes_before_s) * 1e6 / operations
    client_us = (client_after_s - client_before_s) * 1e6 / operations
    return Measurement(row["per_second"], row["p99_ms"], nodes_us, client_us, memory_mb, operations)


def find_leader(urls, tls_flags):
    """Asks over gRPC, which every system under this load serves."""
    curl = ["curl", "-sSf", "--max-time", "30", "--http2-prior-knowledge", *tls_flags, "--data-binary", "@-"]
    curl += ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    for url in urls:
        response = subprocess.check_output([*curl, f"{url}/etcdserverpb.Maintenance/Status"], input=EMPTY_MESSAGE)
        if not response:
            raise LoadError(f"{url} does not report its status")
        # The field numbers are those of StatusResponse and ResponseHeader in etcd's rpc.proto.
        status = protobuf.decode(response[len(EMPTY_MESSAGE) :])
        member_id = protobuf.decode(status[1])[2]
        leader_id = status.get(4)
        if leader_id == member_id:
            return Leader(url, term=status[6])
    raise LoadError("none of the nodes is the leader")


def cpu_s(pids):
    """The user and system time of these processes."""
    ticks = 0
    for pid in pids:
        after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(after_name[11]) + int(after_name[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def resident_mb(pids):
    pages = sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids)
    return pages * os.sysconf("SC_PAGE_SIZE") // 1_000_000


def main(binary, load, clients, warm_up_s, seconds, addresses, pids, tls=None):
    try:
        result = measure(binary, load, int(clients), int(warm_up_s), int(seconds), addresses.split(","), pids.split(","), tls)
    except (LoadError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"load: {error}")
    print("{:.3f} {:.3f} {:.1f} {:.1f} {} {}".format(*result))


if __name__ == "__main__":
    if len(sys.argv) not in (8, 9):
        sys.exit(__doc__)
    main(*sys.argv[1:])
