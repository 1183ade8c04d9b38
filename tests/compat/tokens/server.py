"""One node with etcd's flags, and its users."""

import contextlib
import http.client
import json
import os
import subprocess
import time

from wire import TIMEOUT_S, reason_of, to_json

ROOT_PASSWORD = "root's"
PASSWORD = "first"


class Rejected(Exception):
    pass


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.05)
    return result


class Server:
    def __init__(self, binary, name, ports, token_ttl_s):
        self.binary, self.name, self.address = binary, name, f"127.0.0.1:{ports[0]}"
        self.flags = [f"--data-dir={name}", f"--auth-token-ttl={token_ttl_s}", "--bcrypt-cost=4"]
        self.flags += [f"--{flag}-client-urls=http://{self.address}" for flag in ("listen", "advertise")]
        self.flags += [f"--{flag}-peer-urls=http://127.0.0.1:{ports[1]}" for flag in ("listen", "initial-advertise")]
        self.flags += [f"--initial-cluster=default=http://127.0.0.1:{ports[1]}"]
        self.password, self.root_token, self.process = PASSWORD, None, None

    def start(self):
        with open(f"{self.name}.log", "ab") as log:
            # Under the name etcd, Quorate takes etcd's flags.
            self.process = subprocess.Popen(["etcd", *self.flags], executable=self.binary, stdout=log, stderr=log)
        until(f"{self.name} is ready", self._is_ready)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def add_users(self):
        """The user app may read and write below app/."""
        for name, password in [("root", ROOT_PASSWORD), ("app", PASSWORD)]:
            self.as_root("auth/user/add", name=name, password=password)
            self.as_root("auth/role/add", name=name)
            self.as_root("auth/user/grant", user=name, role=name)
        self.as_root("auth/role/grant", name="app", perm={"permType": "READWRITE", "key": b"app/", "range_end": b"app0"})

    def authenticate(self, name="app", password=None):
        """A new token; `None` while authentication is disabled."""
        try:
            return self.post("auth/authenticate", None, name=name, password=password or self.password)["token"]
        except Rejected as why:
            if str(why) == "authentication is not enabled":
                return None
            raise

    def as_root(self, path, **request):
        try:
            return self.post(path, self.root_token, **request)
        except Rejected:
            self.root_token = self.authenticate("root", ROOT_PASSWORD)
            return self.post(path, self.root_token, **request)

    def post(self, path, token, **request):
        status, body = self._request("POST", f"/v3/{path}", to_json(request), {"Authorization": token} if token else {})
        if status != 200:
            raise Rejected(reason_of(json.loads(body)["message"]))
        return json.loads(body)

    def _is_ready(self):
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has exited; see {os.path.abspath(self.name)}.log with KEEP=1")
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self._request("GET", "/readyz", None, {})[0] == 200

    def _request(self, *request):
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=TIMEOUT_S)) as connection:
            connection.request(*request)
            response = connection.getresponse()
            return response.status, response.read()
