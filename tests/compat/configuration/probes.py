"""What a client can observe of a node's configuration. Each probe takes a Node, and returns a value to compare."""

import base64
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import time

KEY = "aw=="


class Node:
    """A running node, and the client URL at which it is probed."""

    def __init__(self, url, http_url, folder, etcdctl):
        self.url, self.http_url, self.folder, self.etcdctl = url, http_url or url, folder, etcdctl

    def request(self, path, body=None, token=None, url=None):
        """The status and the body; the status is None if there is no response."""
        scheme, address = (url or self.http_url).split("://")
        connection = http.client.HTTPConnection("localhost", timeout=20)
        try:
            if scheme.startswith("unix"):
                connection.sock = socket.socket(socket.AF_UNIX)
                connection.sock.settimeout(20)
                connection.sock.connect(os.path.join(self.folder, address))
            else:
                host, port = address.rsplit(":", 1)
                connection.sock = socket.create_connection((host.strip("[]"), int(port)), 20)
            if scheme in ("https", "unixs"):
                context = ssl.create_default_context(cafile="tls/ca.pem")
                context.verify_flags &= ~ssl.VERIFY_X509_STRICT
                context.load_cert_chain("tls/client.pem", "tls/client-key.pem")
                connection.sock = context.wrap_socket(connection.sock, server_hostname="localhost")
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                               {"Authorization": token} if token else {})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException):
            return None, ""
        finally:
            connection.close()

    def ctl(self, *words, with_certificate=True):
        """The output of etcdctl, or None if it fails."""
        flags = ["--endpoints", self.url]
        if self.url.startswith(("https", "unixs")):
            flags += ["--cacert=tls/ca.pem", "--insecure-skip-tls-verify"]
            flags += ["--cert=tls/client.pem", "--key=tls/client-key.pem"] if with_certificate else []
        done = subprocess.run([self.etcdctl, *flags, *words], cwd=self.folder, capture_output=True, text=True)
        return done.stdout if done.returncode == 0 else None

    def is_serving(self):
        return self.request("/health")[0] == 200 and self.ctl("put", "started", "1") is not None


def member(node):
    [only] = json.loads(node.ctl("member", "list", "-w", "json"))["members"]
    return only["name"], only["peerURLs"], only["clientURLs"]


def files(node):
    """Data directories, log files and sockets."""
    return sorted(os.listdir(node.folder))


def ports(node):
    listening = subprocess.run(["ss", "-Hltn"], capture_output=True, text=True, check=True).stdout
    return sorted({int(line.split()[3].rsplit(":", 1)[1]) for line in listening.splitlines()})


def quota(node):
    value = re.search(r"^etcd_server_quota_backend_bytes (\S+)$", node.request("/metrics")[1], re.M)
    return max(float(value[1]), 0)


def txn_ops(node):
    """The most operations of a transaction, up to 1024; None without the gateway."""
    def fits(count):
        return node.request("/v3/kv/txn", {"success": [{"request_range": {"key": KEY}}] * count})[0] == 200

    if not fits(1):
        return None
    low, high = 1, 1025
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if fits(middle) else (low, middle)
    return low


def value_sizes(node):
    """Whether values of 1 kB, 1 MB and 1.8 MB can be put."""
    values = (base64.b64encode(bytes(size)).decode() for size in (1_000, 1_000_000, 1_800_000))
    return [node.request("/v3/kv/put", {"key": KEY, "value": value})[0] == 200 for value in values]


def needs_certificate(node):
    return node.ctl("--command-timeout=3s", "get", "k", with_certificate=False) is None


def metrics_socket(node):
    return node.request("/metrics", url="unix://metrics:0")[0], node.request("/version", url="unix://metrics:0")[0]


def token_outlives_4_seconds(node):
    for words in ["user add root:secret", "user grant-role root root", "auth enable"]:
        assert node.ctl(*words.split()) is not None, words
    token = json.loads(node.request("/v3/auth/authenticate", {"name": "root", "password": "secret"})[1])["token"]
    time.sleep(4)
    return node.request("/v3/kv/range", {"key": KEY}, token)[0] == 200


def compacts_within_10_seconds(node):
    for _ in range(50):
        node.request("/v3/kv/put", {"key": KEY})
        if "compacted" in node.request("/v3/kv/range", {"key": KEY, "revision": 2})[1]:
            return True
        time.sleep(0.2)
    return False


def notifies_within_5_seconds(node):
    watch = [node.etcdctl, "--endpoints", node.url, "watch", "--progress-notify", "k"]
    return "progress notify" in subprocess.run(["timeout", "5", *watch], capture_output=True, text=True).stdout


USUAL = [member, files, ports, quota, txn_ops]
