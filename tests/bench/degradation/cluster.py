"""Three nodes of one system, each on its own host."""

from typing import NamedTuple

import grpc
from harness import protobuf, rpc
from harness.nodes import Node, as_cluster, until

import network
from rows import ROLES

WRITE_TIMEOUT_S = 5
STATUS_TIMEOUT_S = 2


class RaftStatus(NamedTuple):
    term: int
    is_leader: bool


class Member(Node):
    def __init__(self, name, directory, host):
        super().__init__(name, directory)
        self.host = host
        self.address = f"{host.address}:2379"
        self.url = f"http://{self.address}"
        self.peer_url = f"http://{host.address}:2380"
        self.channel = rpc.connect(self.address)
        # The strace that delays this node's syncs.
        self.tracer = None

    def start(self, system, quorate, etcd, flags):
        command = {
            "quorate": [quorate, *self.quorate_flags()],
            "dialect": [quorate, "--dialect", "etcd", *self.etcd_flags()],
            "etcd": [etcd, *self.etcd_flags()],
        }[system]
        self.spawn([*self.host.enter, *command, *flags])

    def put(self, timeout_s=WRITE_TIMEOUT_S):
        """Returns the error, or None if the write was acknowledged."""
        request = protobuf.message(self.name, "v" * 100)
        try:
            self.channel.unary_unary("/etcdserverpb.KV/Put")(request, timeout=timeout_s)
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"
        return None

    def raft_status(self):
        """None if the node does not respond."""
        try:
            response = self.channel.unary_unary("/etcdserverpb.Maintenance/Status")(b"", timeout=STATUS_TIMEOUT_S)
        except grpc.RpcError:
            return None
        # The field numbers are those of StatusResponse and ResponseHeader in etcd's rpc.proto.
        status = protobuf.decode(response)
        member_id = protobuf.decode(status[1])[2]
        return RaftStatus(term=status.get(6, 0), is_leader=status.get(4) == member_id)

    def kill(self):
        self.process.kill()
        # strace would keep a thread in a delayed sync alive, and with it the node's sockets.
        if self.tracer:
            self.tracer.stop()
        self.process.wait()


class Cluster:
    def __init__(self, system, quorate, etcd, directory, flags=()):
        """Returns when a write has succeeded at every node."""
        hosts = network.create_hosts(len(ROLES))
        self.members = as_cluster(Member(f"n{number}", directory, host) for number, host in enumerate(hosts, 1))
        for member in self.members:
            member.start(system, quorate, etcd, flags)
        for member in self.members:
            member.wait_ready()
            until(f"a write succeeds at {member.name}", lambda: member.put() is None)

    def assign_roles(self):
        """The members by their current role."""
        leader = until("there is a leader", self.leader)
        followers = [member for member in self.members if member is not leader]
        return dict(zip(ROLES, [leader, *followers]))

    def leader(self):
        """The member that claims to lead in the highest term, if any."""
        terms = {member: status.term for member, status in self._statuses().items() if status.is_leader}
        return max(terms, key=terms.get, default=None)

    def term(self):
        """The highest term, or None if no node responds."""
        return max((status.term for status in self._statuses().values()), default=None)

    def _statuses(self):
        return {member: status for member in self.members if (status := member.raft_status())}
