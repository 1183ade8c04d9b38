"""Starts nodes of Quorate or etcd on loopback, and other processes. Whatever still runs at exit is killed."""

import atexit
import contextlib
import http.client
import itertools
import random
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

HOST = "127.0.0.1"
# Outside the ephemeral range, so that a node's ports are still free when it restarts.
_PORTS = itertools.cycle(random.sample(range(12000, 32000), 20000))
_STARTED = []


def free_port():
    for port in _PORTS:
        with contextlib.suppress(OSError), socket.socket() as probe:
            probe.bind((HOST, port))
            return port


def until(what, condition, within_s=90):
    """Returns the first true result of `condition`, for which an OSError counts as false. Raises TimeoutError.

    `what` describes the condition. It may be a function, to include a log as it is at the deadline.
    """
    started = time.monotonic()
    while True:
        try:
            if result := condition():
                return result
        except OSError as error:
            result = error
        if time.monotonic() - started > within_s:
            raise TimeoutError(f"not within {within_s} s: {what() if callable(what) else what}: {result}")
        time.sleep(0.02)


class Process(subprocess.Popen):
    """Writes its output to `log_file`, if given. A `with` block kills it at the end."""

    def __init__(self, command, log_file=None, log_mode="w", **options):
        with contextlib.ExitStack() as stack:
            if log_file:
                options["stdout"] = stack.enter_context(open(log_file, log_mode))
                options["stderr"] = subprocess.STDOUT
            super().__init__(command, stdin=subprocess.DEVNULL, **options)
        _STARTED.append(self)

    def has_ended(self):
        return self.poll() is not None

    def stop(self, how=signal.SIGKILL, within_s=None):
        self.send_signal(how)
        self.wait(within_s)

    def __exit__(self, *_):
        self.stop()


class Node:
    """The addresses and files of a node, which outlast its processes. A `with` block kills it at the end."""

    def __init__(self, name, directory, scheme="http", peer_scheme="http"):
        self.name = name
        self.data = Path(directory, name)
        self.log_file = Path(directory, f"{name}.log")
        self.port = free_port()
        self.address = f"{HOST}:{self.port}"
        self.url = f"{scheme}://{self.address}"
        self.peer_url = f"{peer_scheme}://{HOST}:{free_port()}"
        # The initial members: see `as_cluster`.
        self.cluster = [self]
        self.process = None

    def quorate_flags(self):
        flags = [f"--name={self.name}", f"--data-dir={self.data}"]
        flags += [f"--api-addr={self.address}", f"--peer-url={self.peer_url}"]
        # Without the list, a single node can also join a cluster.
        if len(self.cluster) > 1:
            flags.append(self._initial_cluster())
        return flags

    def etcd_flags(self):
        """For etcd, and for Quorate in its dialect."""
        client_urls = [f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}"]
        return [*self.etcd_identity(), *client_urls, f"--listen-peer-urls={self.peer_url}"]

    def etcd_identity(self):
        """The flags that `etcdutl snapshot restore` takes, too."""
        own = [f"--name={self.name}", f"--data-dir={self.data}", f"--initial-advertise-peer-urls={self.peer_url}"]
        return [*own, self._initial_cluster()]

    def spawn(self, command, **options):
        """Takes the options of Process."""
        self.process = Process(command, self.log_file, **options)
        return self

    def wait_ready(self, within_s=90):
        def describe():
            return f"{self.name} is not ready. Its log ends:\n{self.log()[-2000:]}"

        until(describe, lambda: self.process.has_ended() or self.is_ready(), within_s)
        if self.process.has_ended():
            raise RuntimeError(f"exit status {self.process.returncode}: {describe()}")
        return self

    def is_ready(self):
        try:
            return self.request("GET", "/readyz")[0] == 200
        except http.client.HTTPException:
            return False

    def request(self, method, path, body=None, headers=None, timeout_s=40):
        """The status and the body of an HTTP response, without TLS."""
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=timeout_s)) as connection:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read()

    def log(self):
        return self.log_file.read_text(errors="replace")

    def stop(self, how=signal.SIGTERM):
        self.process.stop(how, within_s=60)

    def kill(self):
        if self.process:
            self.process.stop()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def _initial_cluster(self):
        return "--initial-cluster=" + ",".join(f"{node.name}={node.peer_url}" for node in self.cluster)


def as_cluster(nodes):
    """Makes the nodes the initial members of one cluster, and returns them as a list."""
    nodes = list(nodes)
    for node in nodes:
        node.cluster = nodes
    return nodes


@atexit.register
def kill_started():
    while _STARTED:
        _STARTED.pop().stop()


# By default SIGTERM would end Python without unwinding, and leave the nodes running.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
