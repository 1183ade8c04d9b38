"""Clients that wait for one thing: an event, a renewal, a new value of the leader, or a lock."""

import itertools
import re

from harness.nodes import Process, until
from server import Rejected
from wire import DISCONNECTED, TIMEOUT_S, reason_of

SERVED = "served"
# etcdctl renews a lease after a third of this time, and gives up after all of it.
ETCDCTL_LEASE_TTL_S = 15
NUMBERS = itertools.count(1)


class Client:
    """Each has its own key or queue, and its own lease."""

    def __init__(self, server, method, ttl_s=600):
        self.server, self.method, self.name = server, method, b"app/%d" % next(NUMBERS)
        self.lease, holder = (int(server.as_root("lease/grant", TTL=ttl)["ID"]) for ttl in (ttl_s, 600))
        self.key = self.name + b"/%x" % holder
        # A lease is protected by the permissions for its keys.
        lease = self.lease if method == "LeaseKeepAlive" else holder
        self.revision = int(server.as_root("kv/put", key=self.key, value=b"before", lease=lease)["header"]["revision"])

    def trigger(self):
        """Causes what the client waits for."""
        if self.method == "Lock":
            self.server.as_root("kv/deleterange", key=self.key)
        elif self.method != "LeaseKeepAlive":
            self.server.as_root("kv/put", key=self.key, value=b"after", ignore_lease=True)

    def wait_until_queued(self):
        queue = {"key": self.name + b"/", "range_end": self.name + b"0"}
        until("the client waits for the lock", lambda: self.server.as_root("kv/range", **queue)["count"] == "2", TIMEOUT_S)


class RawClient(Client):
    """Resumes as jetcd does: with the same token after UNAVAILABLE, and with a new token after any other failure."""

    def __init__(self, server, method, call_type):
        super().__init__(server, method)
        self.call_type, self.call, self.token = call_type, None, None

    def authenticate(self):
        self.token = self.server.authenticate()

    def start(self):
        self.authenticate()
        self._open()
        if self.method == "Lock":
            return self.wait_until_queued()
        first = self.call.next()
        if not isinstance(first, dict) or first.get("canceled"):
            raise RuntimeError(f"{self.method} did not start: {first}")

    def outcome(self):
        """What each attempt got."""
        if not self.call:
            self._open()
        elif self.method == "LeaseKeepAlive":
            self.call.send(self._request())
        steps = [self._attempt()]
        if steps[-1].startswith(("UNAVAILABLE", DISCONNECTED)):
            self._open()
            steps.append(self._attempt())
        if steps[-1] != SERVED:
            try:
                self.authenticate()
            except Rejected:
                return ", ".join([*steps, "no new token"])
            self._open()
            steps.append(f"with a new token {self._attempt()}")
        return ", ".join(steps)

    def close(self):
        if self.call:
            self.call.close()

    def _open(self):
        self.close()
        self.call = self.call_type(self.server.address, self.method, self.token, self._request())

    def _request(self):
        return {
            "Watch": {"create_request": {"key": self.key, "start_revision": self.revision + 1}},
            "LeaseKeepAlive": {"ID": self.lease},
            "Observe": {"name": self.name},
            "Lock": {"name": self.name, "lease": self.lease},
        }[self.method]

    def _attempt(self):
        response = self.call.next()
        if isinstance(response, dict) and response.get("created") and not response.get("canceled"):
            response = self.call.next()
        if isinstance(response, str):
            return response
        if response.get("canceled"):
            return f"{'rejected' if response.get('created') else 'canceled'} ({reason_of(response['cancel_reason'])})"
        return SERVED if any(map(response.get, ("events", "TTL", "kv", "key"))) else f"unexpected {response}"


class Etcdctl(Client):
    """The Go client, which keeps the password that it was started with. It builds locks and elections on Watch."""

    def __init__(self, server, method, etcdctl):
        super().__init__(server, method, ETCDCTL_LEASE_TTL_S if method == "LeaseKeepAlive" else 600)
        self.etcdctl, self.process, self.path = etcdctl, None, f"{server.name}-{self.name[4:].decode()}.out"

    def start(self):
        command = {
            "Watch": ["watch", self.key, f"--rev={self.revision}"],
            "LeaseKeepAlive": ["lease", "keep-alive", f"{self.lease:x}"],
            "Observe": ["elect", "--listen", self.name],
            "Lock": ["lock", "--ttl=600", self.name],
        }[self.method]
        flags = [f"--endpoints={self.server.address}", f"--user=app:{self.server.password}", "--dial-timeout=30s"]
        self.process = Process([self.etcdctl, *flags, *command], self.path)
        if self.method == "Lock":
            return self.wait_until_queued()
        until(f"etcdctl starts {self.method}", lambda: re.search("^before$|keepalived", self._output(), re.M), TIMEOUT_S)

    def trigger(self):
        super().trigger()
        self.renewals = self._output().count("keepalived")

    def outcome(self):
        try:
            until("etcdctl responds", lambda: self._is_served() or self.process.has_ended(), TIMEOUT_S)
        except TimeoutError:
            return "silent"
        if self._is_served():
            return SERVED
        # JSON lines are the client's log, which an application does not see.
        reasons = re.findall(r"^[^{].*(?:etcdserver: |desc = (?=too many logins))([^();\n]*)", self._output(), re.M)
        return f"exits ({reason_of(reasons[0])})" if reasons else "exits without a reason"

    def close(self):
        if self.process:
            self.process.stop()

    def _is_served(self):
        if self.method == "LeaseKeepAlive":
            # The first renewal may have been in flight during the change.
            return self._output().count("keepalived") > self.renewals + 1
        return re.search("^app/" if self.method == "Lock" else "^after$", self._output(), re.M)

    def _output(self):
        with open(self.path, errors="replace") as out:
            return out.read()
