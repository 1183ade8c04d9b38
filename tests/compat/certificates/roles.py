"""The roles in which a certificate is tried. Each returns the Verdict of one system."""

import contextlib
import http.client
import itertools
import re
import shutil
import socket
import ssl
import subprocess
from typing import NamedTuple

from harness.nodes import Node, Process, as_cluster, free_port, until
from pki import Files

DEADLINE_SECONDS = 120
READY = "ready to serve client"
# The log line for a failed handshake, in etcd and in Quorate.
CLIENT_REJECTED = "rejected connection|the TLS handshake of a client has failed"
PEER_REJECTED = "rejected connection.*(tls: |revoked)|rejected a connection to the peer address"
NODE_NUMBERS = itertools.count(1)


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


class TlsNode(Node):
    def __init__(self, system, folder, scheme, peer_scheme="http"):
        super().__init__(f"n{next(NODE_NUMBERS)}", folder, scheme, peer_scheme)
        self.system = system

    @contextlib.contextmanager
    def running(self, *flags):
        program = [self.system.program, "--dialect=etcd" if self.system.is_quorate else "--unsafe-no-fsync"]
        with self.spawn([*program, *self.etcd_flags(), "--heartbeat-interval=50", "--election-timeout=500", *flags]):
            yield self
        shutil.rmtree(self.data, ignore_errors=True)

    def starts(self):
        until(self.log, lambda: self.process.has_ended() or READY in self.log(), DEADLINE_SECONDS)
        return not self.process.has_ended()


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
def listener(system, folder, trusted, *more_flags):
    node, own = TlsNode(system, folder, "https"), system.admin
    flags = [f"--cert-file={own.cert}", f"--key-file={own.key}", f"--trusted-ca-file={trusted}", "--client-cert-auth"]
    with node.running(*flags, *more_flags):
        yield node


def as_client(version):
    """A node verifies the certificate of a client."""
    def role(system, files, folder, _case):
        context = lenient_context(ssl.PROTOCOL_TLS_CLIENT, files)
        context.minimum_version = context.maximum_version = version
        with listener(system, folder, files.trusted, *files.client_flags) as node:
            if node.starts():
                if responds(node, context):
                    return Verdict(True)
                until(node.log, lambda: re.search(CLIENT_REJECTED, node.log()), DEADLINE_SECONDS)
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
    with TlsNode(system, folder, "https").running(f"--cert-file={files.cert}", f"--key-file={files.key}") as node:
        return Verdict(node.starts() and responds(node, lenient_context(ssl.PROTOCOL_TLS_CLIENT)), node.log())


def as_peer(system, files, folder, _case):
    """Two nodes commit a write. Both have the certificate, because etcd needs only one direction to work."""
    nodes = as_cluster(TlsNode(system, folder, "http", "https") for _ in range(2))
    flags = [f"--peer-cert-file={files.cert}", f"--peer-key-file={files.key}",
             f"--peer-trusted-ca-file={files.trusted}", "--peer-client-cert-auth", *files.peer_flags]
    logs = lambda: nodes[0].log() + nodes[1].log()
    has_failed = lambda: any(node.process.has_ended() for node in nodes) or re.search(PEER_REJECTED, logs())
    has_written = lambda: READY in nodes[0].log() and etcdctl(nodes[0], ["put", "k", "v"]).accepted
    with nodes[0].running(*flags), nodes[1].running(*flags):
        until(logs, lambda: has_failed() or has_written(), DEADLINE_SECONDS)
        return Verdict(not has_failed(), logs())


def as_remote(system, files, folder, _case):
    """`etcdctl` or `quorate` verifies the certificate of a server, as a node does that of a peer that it dials."""
    context, port = lenient_context(ssl.PROTOCOL_TLS_SERVER, files), free_port()
    program = system.program if system.is_quorate else "etcdctl"
    command = [program, "get", "k", f"--endpoints=https://127.0.0.1:{port}", f"--cacert={files.trusted}"]
    log_file = folder / f"command-{port}.log"
    with socket.create_server(("127.0.0.1", port)) as server:
        with Process(command, log_file) as process:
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
    with TlsNode(System("etcd", False, None), folder, "https").running("--auto-tls") as etcd:
        assert etcd.starts(), etcd.log()
        node = TlsNode(system, folder, "https")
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
