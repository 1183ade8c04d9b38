"""The roles in which a certificate is tried. Each returns the Verdict of one system."""

import contextlib
import http.client
import itertools
import re
import shutil
import socket
import ssl
import subprocess
import time
from typing import NamedTuple

from pki import Files

DEADLINE_SECONDS = 120
READY = "ready to serve client"
# The log line for a failed handshake, in etcd and in Quorate.
CLIENT_REJECTED = "rejected connection|the TLS handshake of a client has failed"
PEER_REJECTED = "rejected connection.*tls: |rejected a connection to the peer address"
# The network namespace is private, so every port is free.
PORTS = itertools.count(10000)


class System(NamedTuple):
    program: str
    is_quorate: bool
    # A good certificate with the CN root, of a CA that no case uses.
    admin: Files


class Verdict(NamedTuple):
    accepted: bool
    output: str = ""

    def summary(self):
        lines = [line for line in self.output.splitlines() if re.search("certificate|x509|tls:|key", line)]
        return "accepts" if self.accepted else f"rejects: {(lines or [self.output])[-1][-500:]}"


class Node:
    def __init__(self, system, folder, scheme, peer_scheme="http"):
        self.system, self.port = system, next(PORTS)
        self.name, self.url = f"n{self.port}", f"{scheme}://127.0.0.1:{self.port}"
        self.peer_url = f"{peer_scheme}://127.0.0.1:{next(PORTS)}"
        self.data, self.log_file = folder / self.name, folder / f"{self.name}.log"

    @contextlib.contextmanager
    def running(self, *flags, cluster=None):
        members = ",".join(f"{node.name}={node.peer_url}" for node in cluster or [self])
        command = [
            self.system.program, "--dialect=etcd" if self.system.is_quorate else "--unsafe-no-fsync",
            f"--name={self.name}", f"--data-dir={self.data}", f"--initial-cluster={members}",
            f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={self.peer_url}", f"--initial-advertise-peer-urls={self.peer_url}",
            "--heartbeat-interval=50", "--election-timeout=500", *flags,
        ]
        with self.log_file.open("w") as log, started(command, log) as self.process:
            yield self
        shutil.rmtree(self.data, ignore_errors=True)

    def log(self):
        return self.log_file.read_text(errors="replace")

    def has_ended(self):
        return self.process.poll() is not None

    def starts(self):
        until(lambda: self.has_ended() or READY in self.log(), self.log)
        return not self.has_ended()


@contextlib.contextmanager
def started(command, output):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()


def until(condition, describe):
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(describe())
        time.sleep(0.05)


def lenient_context(protocol, own=None):
    """An end of a connection that presents any certificate, and verifies none."""
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    if own:
        context.load_cert_chain(own.cert, own.key)
    return context


def responds(node, context):
    connection = http.client.HTTPSConnection("127.0.0.1", node.port, context=context, timeout=DEADLINE_SECONDS)
    try:
        connection.request("GET", "/version")
        return connection.getresponse().status == 200
    except (ssl.SSLError, ConnectionError):
        return False
    finally:
        connection.close()


def etcdctl(node, words, own=None):
    flags = [f"--cacert={node.system.admin.trusted}", f"--cert={own.cert}", f"--key={own.key}"] if own else []
    command = ["etcdctl", f"--endpoints={node.url}", "--command-timeout=20s", *flags, *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    return Verdict(done.returncode == 0, done.stderr)


@contextlib.contextmanager
def listener(system, folder, trusted):
    node, own = Node(system, folder, "https"), system.admin
    flags = [f"--cert-file={own.cert}", f"--key-file={own.key}", f"--trusted-ca-file={trusted}", "--client-cert-auth"]
    with node.running(*flags):
        yield node


def as_client(version):
    """A node verifies the certificate of a client."""
    def role(system, files, folder, _case):
        context = lenient_context(ssl.PROTOCOL_TLS_CLIENT, files)
        context.minimum_version = context.maximum_version = version
        with listener(system, folder, files.trusted) as node:
            if node.starts():
                if responds(node, context):
                    return Verdict(True)
                until(lambda: re.search(CLIENT_REJECTED, node.log()), node.log)
            return Verdict(False, node.log())
    return role


def as_user(system, files, folder, case):
    """With authentication enabled, the holder can write. Only root and `case.user` may."""
    trusted = folder / "with-admin.pem"
    trusted.write_bytes(files.trusted.read_bytes() + system.admin.trusted.read_bytes())
    with listener(system, folder, trusted) as node:
        assert node.starts(), node.log()
        users = [[f"user add {name}:secret", f"user grant-role {name} root"] for name in ["root", case.user]]
        for line in [*users[0], *users[1], "auth enable"]:
            done = etcdctl(node, line.split(), system.admin)
            assert done.accepted, done.output
        return etcdctl(node, ["put", "k", "v"], files)


def as_server(system, files, folder, _case):
    """A node serves with the certificate, to a client that does not verify it."""
    with Node(system, folder, "https").running(f"--cert-file={files.cert}", f"--key-file={files.key}") as node:
        return Verdict(node.starts() and responds(node, lenient_context(ssl.PROTOCOL_TLS_CLIENT)), node.log())


def as_peer(system, files, folder, _case):
    """Two nodes commit a write. Both have the certificate, because etcd needs only one direction to work."""
    nodes = [Node(system, folder, "http", "https") for _ in range(2)]
    flags = [f"--peer-cert-file={files.cert}", f"--peer-key-file={files.key}",
             f"--peer-trusted-ca-file={files.trusted}", "--peer-client-cert-auth"]
    logs = lambda: nodes[0].log() + nodes[1].log()
    has_failed = lambda: any(node.has_ended() for node in nodes) or re.search(PEER_REJECTED, logs())
    has_written = lambda: READY in nodes[0].log() and etcdctl(nodes[0], ["put", "k", "v"]).accepted
    with nodes[0].running(*flags, cluster=nodes), nodes[1].running(*flags, cluster=nodes):
        until(lambda: has_failed() or has_written(), logs)
        return Verdict(not has_failed(), logs())


def as_remote(system, files, folder, _case):
    """`etcdctl` or `quorate` verifies the certificate of a server, as a node does that of a peer that it dials."""
    context, port = lenient_context(ssl.PROTOCOL_TLS_SERVER, files), next(PORTS)
    program = system.program if system.is_quorate else "etcdctl"
    command = [program, "get", "k", f"--endpoints=https://127.0.0.1:{port}", f"--cacert={files.trusted}"]
    log_file = folder / f"command-{port}.log"
    with socket.create_server(("127.0.0.1", port)) as server, log_file.open("w") as log:
        with started(command, log) as process:
            server.settimeout(DEADLINE_SECONDS)
            connection = server.accept()[0]
            connection.settimeout(DEADLINE_SECONDS)
            try:
                context.wrap_socket(connection, server_side=True).close()
                return Verdict(True)
            except (ssl.SSLError, ConnectionError) as error:
                server.close()
                if system.is_quorate:
                    process.wait(DEADLINE_SECONDS)
                return Verdict(False, f"{error}\n{log_file.read_text()}")


def after_auto_tls(system, _files, folder, _case):
    """A node with --auto-tls finds the files that etcd has generated with that flag."""
    with Node(System("etcd", False, None), folder, "https").running("--auto-tls") as etcd:
        assert etcd.starts(), etcd.log()
        node = Node(system, folder, "https")
        node.data.mkdir(0o700)
        shutil.copytree(etcd.data / "fixtures", node.data / "fixtures")
    with node.running("--auto-tls"):
        return Verdict(node.starts() and responds(node, lenient_context(ssl.PROTOCOL_TLS_CLIENT)), node.log())


ROLES = {
    "client": as_client(ssl.TLSVersion.TLSv1_3),
    "client-1.2": as_client(ssl.TLSVersion.TLSv1_2),
    "user": as_user,
    "server": as_server,
    "peer": as_peer,
    "remote": as_remote,
    "auto-tls": after_auto_tls,
}
