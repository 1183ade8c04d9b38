"""One empty node of each system. Every script gets new nodes, so that it can be replayed."""

import contextlib
import http.client
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple


class Both(NamedTuple):
    quorate: object
    etcd: object


@contextlib.contextmanager
def running(programs):
    """Yields the addresses of both servers."""
    addresses = _free_addresses(4)
    apis, peers = Both(*addresses[:2]), addresses[2:]
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        started = []
        for name, program, api, peer in zip(Both._fields, programs, apis, peers):
            log = Path(folder, f"{name}.log")
            flags = _etcd_flags if name == "etcd" else _quorate_flags
            command = [program, f"--data-dir={folder}/{name}", *flags(f"http://{api}", f"http://{peer}")]
            output = stack.enter_context(log.open("w"))
            process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
            stack.callback(process.kill)
            started.append((process, api, log))
        for server in started:
            _wait_until_ready(*server)
        yield apis


def _etcd_flags(api, peer):
    # With this election timeout etcd starts immediately, and its minimum lease TTL is 1 s, like Quorate's.
    return [
        "--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=50", "--log-level=error",
        f"--listen-client-urls={api}", f"--advertise-client-urls={api}", f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}",
    ]


def _quorate_flags(api, peer):
    return [f"--api-addr={api}", f"--peer-url={peer}", "--election-timeout-min-ms=2000", "--election-timeout-max-ms=3000"]


def _free_addresses(count):
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def _wait_until_ready(process, api, log):
    deadline = time.monotonic() + 60
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(api, timeout=10)) as connection:
            connection.request("GET", "/readyz")
            if connection.getresponse().status == 200:
                return
        time.sleep(0.02)
    raise SystemExit(f"FAILED: {process.args[0]} did not get ready. Its log ends:\n{log.read_text()[-2000:]}")
