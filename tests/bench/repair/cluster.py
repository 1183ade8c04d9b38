"""A cluster of three nodes that replace their lost members, and a client that checks every response."""

import json
import os
import random
import shutil
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

from harness.nodes import Node, as_cluster, until

VALUE_BYTES = 32_000
KEYS = int(os.environ.get("MEGABYTES", 1000)) * 1_000_000 // VALUE_BYTES


def value_of(number):
    return json.dumps(random.Random(number).randbytes(VALUE_BYTES // 2).hex()).encode()


class Cluster:
    def __init__(self, binary, directory, *flags):
        os.mkdir(directory)
        self.binary = binary
        self.directory = directory
        self.flags = ["--replace-lost-member", "--initial-cluster-token=repair", *flags]
        self.nodes = as_cluster(Node(name, directory) for name in ("n1", "n2", "n3"))
        for node in self.nodes:
            self.start(node)
        self.wait_healthy()

    def start(self, node):
        node.spawn([self.binary, *node.quorate_flags(), *self.flags], log_mode="a")

    def lose_volume(self, node):
        node.kill()
        shutil.rmtree(node.data)

    def health(self):
        return json.loads(self.nodes[0].request("GET", "/cluster/health")[1])

    def wait_healthy(self):
        def is_healthy():
            health = self.health()
            return health["tolerates"] == 1 and len(health["members"]) == 3

        until("the cluster has three working voters", is_healthy)

    def scrubbers(self):
        return [member["scrub"] for member in self.health()["members"]]

    def run(self, *arguments):
        return subprocess.run([self.binary, *arguments], capture_output=True, text=True, check=False)

    def fill(self):
        """Writes `KEYS` values, and moves them to value files."""

        def put(number):
            status, body = self.nodes[0].request("PUT", f"/kv/large-{number}", value_of(number))
            assert status < 300, body

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(put, range(KEYS)))
        done = self.run("defrag", "--all", f"--api={self.nodes[0].address}")
        assert done.returncode == 0, done.stderr

    def freeze(self):
        for node in self.nodes:
            node.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        for node in self.nodes:
            node.process.send_signal(signal.SIGCONT)
        self.wait_healthy()

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for node in self.nodes:
            if failure:
                print(f"{node.name} has the exit status {node.process.poll()}. Its log ends:\n{node.log()[-2000:]}")
            node.kill()
        shutil.rmtree(self.directory)


class Load:
    """One client for each node. It writes new keys, and reads large values if `reads`. It never retries."""

    def __init__(self, nodes, reads):
        self.requests = []
        self.failures = []
        self.written = []
        self.is_stopping = False
        self.threads = [threading.Thread(target=self._run, args=(node, reads), daemon=True) for node in nodes]

    def _run(self, node, reads):
        number = 0
        while not self.is_stopping:
            number += 1
            key = f"small-{node.name}-{number}"
            if self._send(node, "PUT", key, b"1"):
                self.written.append(key)
            for large in random.sample(range(KEYS), 10 if reads else 0):
                self._send(node, "GET", f"large-{large}", None, expected=value_of(large))

    def _send(self, node, method, key, body, expected=b""):
        self.requests.append(key)
        try:
            status, response = node.request(method, f"/kv/{key}", body)
        except (OSError, HTTPException) as error:
            status, response = 0, str(error).encode()
        succeeded = status in (200, 201) and expected in response
        if not succeeded:
            self.failures.append(f"{method} {key} at {node.name}: {status} {response[:200]}")
            threading.Event().wait(0.05)
        return succeeded

    def missing_at(self, node, consistency="linearizable"):
        """The acknowledged keys that a node lacks."""
        status, body = node.request("GET", f"/kv?prefix=small-&limit=all&keys_only=true&consistency={consistency}")
        assert status == 200, body
        listed = set(body.decode().split('"'))
        return [key for key in self.written if key not in listed]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_stopping = True
        for thread in self.threads:
            thread.join()
