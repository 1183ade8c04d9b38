"""Three servers of ZooKeeper, and the workloads `put` and `range` of `quorate bench` in its protocol.

A put is `setData`. A read is `sync` and `getData`, sent together. Each client has its own session.
"""

import random
import selectors
import socket
import struct
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.load import LoadError, Measurement, cpu_s, resident_mb
from harness.nodes import HOST, Process, free_port, until

JAR = Path("/usr/share/java/zookeeper.jar")
# The defaults of `quorate bench`.
KEYS, KEY_BYTES, VALUE_BYTES = 10_000, 32, 256
# Until the JIT compiler has finished, ZooKeeper is several times slower.
WARM_UP_S = 30
CREATE, GET_DATA, SET_DATA, SYNC = 1, 4, 5, 9
ALL_PERMISSIONS, ANY_VERSION = 31, -1


def number(value):
    return struct.pack(">i", value)


def sized(data):
    return number(len(data)) + data


def request(operation, key, rest=b""):
    """Responses arrive in order, so all requests can have the same id."""
    return sized(number(1) + number(operation) + sized(b"/%0*d" % (KEY_BYTES, key)) + rest)


VALUE = sized(b"x" * VALUE_BYTES)
OPEN_ACL = number(1) + number(ALL_PERMISSIONS) + sized(b"world") + sized(b"anyone")
# For each workload: the bytes of an operation on each key, and the number of its responses.
OPERATIONS = {
    "put": ([request(SET_DATA, key, VALUE + number(ANY_VERSION)) for key in range(KEYS)], 1),
    "range": ([request(SYNC, key) + request(GET_DATA, key, b"\0") for key in range(KEYS)], 2),
}


class Session:
    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port), timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # The protocol version, the last transaction seen, the timeout in ms, no session, and no password.
        self.socket.sendall(sized(struct.pack(">iqiq", 0, 0, 30_000, 0) + sized(bytes(16))))
        [length] = struct.unpack(">i", self.socket.recv(4, socket.MSG_WAITALL))
        self.socket.recv(length, socket.MSG_WAITALL)
        self.unread = b""
        self.pending = 0
        self.sent_at = 0

    def send(self, data, responses):
        self.pending = responses
        self.sent_at = time.monotonic()
        self.socket.sendall(data)

    def receive(self):
        """Reads once. Returns whether all responses have arrived."""
        received = self.socket.recv(1 << 16)
        if not received:
            raise LoadError("ZooKeeper has closed a connection")
        self.unread += received
        while len(self.unread) >= 20:
            length, _id, _transaction, error = struct.unpack_from(">iiqi", self.unread)
            if len(self.unread) < 4 + length:
                break
            if error:
                raise LoadError(f"ZooKeeper has responded with error {error}")
            self.unread = self.unread[4 + length :]
            self.pending -= 1
        return self.pending == 0


def status(port):
    with socket.create_connection((HOST, port), timeout=5) as connection:
        connection.sendall(b"srvr")
        return connection.makefile().read()


class Cluster:
    def __init__(self, ports, pids):
        self.pids = pids
        self.port = until("ZooKeeper has a leader", lambda: next((it for it in ports if "Mode: leader" in status(it)), 0))
        self.version = status(self.port).partition("version: ")[2].partition("-")[0]
        session = Session(self.port)
        with session.socket:
            for key in range(KEYS):
                session.send(request(CREATE, key, VALUE + OPEN_ACL + number(0)), 1)
                while not session.receive():
                    pass
        for load in OPERATIONS:
            self.measure(load, 64, WARM_UP_S / len(OPERATIONS))

    def measure(self, load, clients, seconds):
        operations, responses = OPERATIONS[load]
        latencies = []
        with selectors.DefaultSelector() as selector, ExitStack() as stack:
            sessions = [Session(self.port) for _ in range(clients)]
            nodes_before_s = cpu_s(self.pids)
            client_before_s = time.process_time()
            end = time.monotonic() + seconds
            for session in sessions:
                selector.register(stack.enter_context(session.socket), selectors.EVENT_READ, session)
                session.send(random.choice(operations), responses)
            while time.monotonic() < end:
                for ready, _ in selector.select(1):
                    session = ready.data
                    if session.receive():
                        latencies.append(time.monotonic() - session.sent_at)
                        session.send(random.choice(operations), responses)
            nodes_s = cpu_s(self.pids) - nodes_before_s
            client_s = time.process_time() - client_before_s
        count = len(latencies)
        p99_ms = sorted(latencies)[count * 99 // 100] * 1000
        return Measurement(count / seconds, p99_ms, nodes_s * 1e6 / count, client_s * 1e6 / count, resident_mb(self.pids), count)


@contextmanager
def cluster():
    """Yields a cluster that is warmed up. It syncs every write, which is its default."""
    ports = [free_port() for _ in range(3)]
    servers = [f"server.{id}={HOST}:{free_port()}:{free_port()}" for id in (1, 2, 3)]
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        pids = []
        for id, port in enumerate(ports, 1):
            data = Path(directory, str(id))
            data.mkdir()
            (data / "myid").write_text(str(id))
            settings = ["tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0", "admin.enableServer=false"]
            settings += [f"dataDir={data}", f"clientPort={port}", f"clientPortAddress={HOST}", *servers]
            (data / "zoo.cfg").write_text("\n".join(settings))
            command = ["java", "-Xmx1g", "-cp", JAR, "org.apache.zookeeper.server.quorum.QuorumPeerMain", data / "zoo.cfg"]
            pids.append(stack.enter_context(Process(command, data / "output")).pid)
        yield Cluster(ports, pids)
