"""One empty node of each system. Every script gets new nodes, so that it can be replayed."""

import contextlib
import tempfile
from typing import NamedTuple

from harness.nodes import Node

QUORATE_FLAGS = ["--election-timeout-min-ms=2000", "--election-timeout-max-ms=3000"]
# With this election timeout etcd starts immediately, and its minimum lease TTL is 1 s, like Quorate's.
ETCD_FLAGS = ["--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=50", "--log-level=error"]


class Both(NamedTuple):
    quorate: object
    etcd: object


@contextlib.contextmanager
def running(programs):
    """Yields the addresses of both servers."""
    with tempfile.TemporaryDirectory() as folder, Node("quorate", folder) as quorate, Node("etcd", folder) as etcd:
        quorate.spawn([programs.quorate, *quorate.quorate_flags(), *QUORATE_FLAGS])
        etcd.spawn([programs.etcd, *etcd.etcd_flags(), *ETCD_FLAGS])
        yield Both(quorate.wait_ready(60).address, etcd.wait_ready(60).address)
