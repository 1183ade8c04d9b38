"""One node with etcd's flags, and its users."""

import json

from harness.nodes import Node
from wire import TIMEOUT_S, reason_of, to_json

ROOT_PASSWORD = "root's"
PASSWORD = "first"


class Rejected(Exception):
    pass


class Server(Node):
    def __init__(self, binary, name, token_ttl_s):
        super().__init__(name, ".")
        self.binary = binary
        self.flags = [*self.etcd_flags(), f"--auth-token-ttl={token_ttl_s}", "--bcrypt-cost=4"]
        self.password = PASSWORD
        self.root_token = None

    def start(self):
        # Under the name etcd, Quorate takes etcd's flags.
        self.spawn(["etcd", *self.flags], executable=self.binary, log_mode="a").wait_ready(TIMEOUT_S)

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
        status, body = self.request("POST", f"/v3/{path}", to_json(request), {"Authorization": token} if token else {})
        if status != 200:
            raise Rejected(reason_of(json.loads(body)["message"]))
        return json.loads(body)
