"""Members of etcd or of Quorate with the same flags, and a client of their JSON gateway."""

import base64
import json
import subprocess
import urllib.error
import urllib.request

from harness.nodes import Node, as_cluster

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def run(*command, fails=False, **options):
    """Returns the output of both streams."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=300, **options)
    output = done.stdout.decode(errors="replace")
    assert (done.returncode != 0) == fails, f"{command}: exit code {done.returncode}: {output[-600:]}"
    return output


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Member(Node):
    token = None

    def start(self, program, *flags):
        self.token = None
        return self.spawn([*program, *self.etcd_flags(), *flags])

    def fails_with(self, text):
        status, log = self.process.wait(90), self.log()
        assert status != 0 and text in log, f"{self.name} does not fail with {text!r}: {log[-600:]}"

    def is_ready(self):
        """etcd 3.4 has no /readyz."""
        status, body = self.request("GET", "/health", timeout_s=5)
        return status == 200 and json.loads(body)["health"] == "true"

    def open(self, path, body):
        headers = {"Authorization": self.token} if self.token else {}
        return HTTP.open(
            urllib.request.Request(f"{self.url}/v3/{path}", json.dumps(body).encode(), headers), timeout=30
        )

    def call(self, path, **body):
        try:
            with self.open(path, body) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            raise OSError(f"{self.name}: {path}: {error.read().decode()}") from None

    def login(self, name, password):
        self.token = None
        self.token = self.call("auth/authenticate", name=name, password=password)["token"]
        return self

    def put(self, key, value="", **more):
        return int(self.call("kv/put", key=b64(key), value=b64(value), **more)["header"]["revision"])

    def range(self, **more):
        return self.call("kv/range", key="AA==", range_end="AA==", **more)

    def revision(self):
        return int(self.range(count_only=True)["header"]["revision"])

    def events(self, first, last):
        """The events of these revisions, each with its previous value."""
        request = {"key": "AA==", "range_end": "AA==", "start_revision": first, "prev_kv": True}
        events = []
        with self.open("watch", {"create_request": request}) as stream:
            while not events or int(events[-1]["kv"]["mod_revision"]) < last:
                result = json.loads(stream.readline())["result"]
                assert not result.get("canceled"), result
                events += result.get("events", [])
        return events


def cluster(directory, size):
    return as_cluster(Member(f"n{number}", directory) for number in range(size))
