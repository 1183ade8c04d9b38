"""Nodes that archive, and the commands that read their archive."""

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

from harness.nodes import Node, as_cluster, until

IDENTITY = "key.txt"


def recipient():
    if not Path(IDENTITY).exists():
        subprocess.run(["age-keygen", "-o", IDENTITY], check=True, capture_output=True)
    return subprocess.check_output(["age-keygen", "-y", IDENTITY], text=True).strip()


def backup_flags(url):
    return [f"--backup-to={url}", f"--backup-recipient={recipient()}"]


class Cluster:
    def __init__(self, binary, directory, flags=(), environment=None, size=3):
        os.mkdir(directory)
        self.binary = binary
        self.directory = directory
        self.flags = list(flags)
        self.environment = environment
        self.nodes = as_cluster(Node(f"n{number + 1}", directory) for number in range(size))
        self.start_all()

    def start(self, node):
        node.spawn([self.binary, *node.quorate_flags(), *self.flags], log_mode="a", env=self.environment)

    def start_all(self):
        for node in self.nodes:
            self.start(node)
        for node in self.nodes:
            node.wait_ready(600)

    def restart_with(self, flags):
        for node in self.nodes:
            node.stop()
        self.flags += flags
        self.start_all()

    def leader(self):
        def find():
            members = json.loads(self.running()[0].request("GET", "/cluster/nodes")[1])["nodes"]
            names = [member["name"] for member in members if member["status"] == "leader"]
            return next((node for node in self.running() if [node.name] == names), None)

        return until("there is a leader", find)

    def running(self):
        return [node for node in self.nodes if not node.process.has_ended()]

    def pids(self):
        return [node.process.pid for node in self.nodes]

    def metric(self, name, node=None):
        lines = (node or self.leader()).request("GET", "/metrics")[1].decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.split(" ")[0] == name)

    def run(self, *arguments):
        """The JSON that a command prints."""
        command = [self.binary, *arguments, "--output=json"]
        done = subprocess.run(command, capture_output=True, text=True, env=self.environment, check=False)
        assert done.returncode == 0, f"{arguments}: {done.stderr[-2000:]}"
        return json.loads(done.stdout)

    def bench(self, *flags):
        """The rows of `quorate bench` at the leader, by their operation."""
        rows = self.run("bench", f"--api={self.leader().address}", "--value-bytes=2048", "--random-values", *flags)
        assert not any(row["errors"] for row in rows), rows
        return {row["operation"]: row for row in rows}

    def fill(self, keys):
        self.run("quota", "--size=none", f"--api={self.leader().address}")
        self.bench("--load=kubernetes", f"--keys={keys}", "--clients=8", "--list-every=0", "--warm-up=0", "--seconds=1")

    def wait_archived(self, within_s=600):
        until("all is archived", lambda: self.metric("quorate_backup_lag_seconds") == 0, within_s)

    def peak_mib(self):
        def peak(pid):
            return next(int(line.split()[1]) for line in open(f"/proc/{pid}/status") if line.startswith("VmHWM"))

        return max(map(peak, self.pids())) // 1024

    def freeze(self):
        for node in self.nodes:
            node.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        for node in self.nodes:
            node.process.send_signal(signal.SIGCONT)
        for node in self.nodes:
            node.wait_ready()

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for node in self.nodes:
            if failure:
                print(f"{node.name} has the exit status {node.process.poll()}. Its log ends:\n{node.log()[-2000:]}")
            node.kill()
        shutil.rmtree(self.directory)
