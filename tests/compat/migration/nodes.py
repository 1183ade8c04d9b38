"""Members of etcd or of Quorate with the same flags, and a client of their JSON gateway."""

import base64
import json
import random
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
STARTED = []
PORTS = random.sample(range(12000, 32000), 1000)


def free_port():
    """Outside the ephemeral range, so that it is still free after a restart."""
    while True:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", PORTS.pop()))
                return probe.getsockname()[1]
            except OSError:
                pass


def until(condition, what, seconds=90):
    deadline = time.monotonic() + seconds
    while True:
        try:
            if result := condition():
                return result
        except OSError as error:
            result = error
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}: {result}"
        time.sleep(0.1)


def run(*command, fails=False, **options):
    """Returns the output of both streams."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=300, **options)
    output = done.stdout.decode(errors="replace")
    assert (done.returncode != 0) == fails, f"{command}: exit code {done.returncode}: {output[-600:]}"
    return output


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def stop_all():
    while STARTED:
        process = STARTED.pop()
        process.kill()
        process.wait()


class Node:
    def __init__(self, name, directory):
        self.name, self.dir, self.token = name, f"{directory}/{name}", None
        self.url, self.peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.cluster = [self]

    def identity(self):
        """The flags that `etcdutl snapshot restore` takes, too."""
        listed = ",".join(f"{node.name}={node.peer}" for node in self.cluster)
        return [
            f"--name={self.name}",
            f"--data-dir={self.dir}",
            f"--initial-cluster={listed}",
            f"--initial-advertise-peer-urls={self.peer}",
        ]

    def start(self, program, *flags):
        urls = [
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={self.peer}",
        ]
        with open(f"{self.dir}.log", "wb") as log:
            self.process = subprocess.Popen(
                [*program, *self.identity(), *urls, *flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        STARTED.append(self.process)
        self.token = None
        return self

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait(60)

    def log(self):
        with open(f"{self.dir}.log", errors="replace") as log:
            return log.read()

    def fails_with(self, text):
        status, log = self.process.wait(90), self.log()
        assert status != 0 and text in log, f"{self.name} does not fail with {text!r}: {log[-600:]}"

    def is_healthy(self):
        try:
            with HTTP.open(self.url + "/health", timeout=5) as response:
                return json.load(response)["health"] == "true"
        except urllib.error.HTTPError:
            return False

    def ready(self):
        until(lambda: self.process.poll() is not None or self.is_healthy(), f"{self.name} is healthy")
        assert self.process.poll() is None, f"{self.name} has ended: {self.log()[-600:]}"
        return self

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
    nodes = [Node(f"n{number}", directory) for number in range(size)]
    for node in nodes:
        node.cluster = nodes
    return nodes
