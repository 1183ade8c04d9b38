"""Archives to a real S3 server, and restores from it: see README.md."""

import json
import os
import re
import subprocess
import time
from http.client import HTTPException
from pathlib import Path

from cluster import IDENTITY, Cluster, backup_flags
from harness.nodes import Node, until

# More than one page of a listing.
LOG_OBJECTS = 1_100


def write_credentials(server, secret):
    text = f"[default]\naws_access_key_id = {server.access_key_id}\naws_secret_access_key = {secret}\n"
    Path("credentials.new").write_text(text)
    os.rename("credentials.new", "credentials")


def write_until(cluster, url, log_objects, written):
    """Adds the acknowledged keys to `written`."""
    while cluster.run("backup", "list", url)["timelines"][0]["logs"] < log_objects:
        node = cluster.leader()
        for _ in range(100):
            key = f"key-{time.monotonic_ns()}"
            try:
                if node.request("PUT", f"/kv/{key}", b"1")[0] in (200, 201):
                    written.append(key)
            except (OSError, HTTPException):
                break
            time.sleep(0.02)


def check_base(server):
    listing = server.request("GET", "?list-type=2&max-keys=1&prefix=prod%2F")[1].decode()
    key = re.search("<Key>(.*?)</Key>", listing)[1]
    assert "/base/" in key and re.search(r"<ETag>[^<]*-[5-9](&#34;|&quot;|\")", listing), f"no multipart base: {listing}"
    opened = subprocess.run(["age", "-d", "-i", IDENTITY], input=server.request("GET", f"/{key}")[1], capture_output=True)
    assert opened.stdout.startswith(b"QARC"), opened.stderr


def round_trip(binary, server):
    url = f"{server.url}/prod"
    environment = server.environment() | {"AWS_SHARED_CREDENTIALS_FILE": os.path.abspath("credentials")}
    del environment["AWS_ACCESS_KEY_ID"], environment["AWS_SECRET_ACCESS_KEY"]
    wrong_secret = server.secret_access_key[::-1]
    write_credentials(server, wrong_secret)
    with server.start(), Cluster(binary, f"{server.name}-nodes", environment=environment) as cluster:
        cluster.fill(20_000)
        cluster.restart_with([*backup_flags(url), "--backup-interval=100ms", "--log-level=debug"])
        until("an upload fails", lambda: cluster.metric("quorate_backup_failures_total"))
        health = cluster.leader().request("GET", "/cluster/health")[1].decode()
        write_credentials(server, server.secret_access_key)
        cluster.wait_archived()
        check_base(server)

        written = []
        for third in (1, 2):
            write_until(cluster, url, third * LOG_OBJECTS // 3, written)
            leader = cluster.leader()
            leader.kill()
            write_until(cluster, url, third * LOG_OBJECTS // 3 + 50, written)
            cluster.start(leader)
            leader.wait_ready()
        write_until(cluster, url, LOG_OBJECTS, written)
        cluster.wait_archived()
        for node in cluster.nodes:
            node.kill()
        for text in [health, *(node.log() for node in cluster.nodes)]:
            assert not any(it in text for it in (server.access_key_id, server.secret_access_key, wrong_secret))

        [timeline] = cluster.run("backup", "list", url)["timelines"]
        assert len(timeline["windows"]) == 1 and not timeline["gaps"], timeline
        cluster.run("verify", url, f"--identity={IDENTITY}")
        with Node("restored", cluster.directory) as node:
            cluster.run("restore", url, f"--identity={IDENTITY}", *node.quorate_flags())
            node.spawn([binary, *node.quorate_flags()]).wait_ready()
            listed = json.loads(node.request("GET", "/kv?prefix=key-&limit=all&keys_only=true")[1])
            missing = set(written) - {item["key"] for item in listed["items"]}
            assert len(written) > LOG_OBJECTS and not missing, f"{len(missing)} of {len(written)} keys are missing"
        return f"{timeline['logs']} log objects restored with all {len(written)} acknowledged writes"
