"""A machine's flags, disks and process."""

import http.client
import json
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from harness.nodes import HOST, Node, free_port

COMMON_FLAGS = {
    "heartbeat-interval": 50,
    "election-timeout": 250,
    # Otherwise etcd rejects member changes for 5 seconds after each start.
    "strict-reconfig-check": "false",
}


class Failure(Exception):
    """The test's verdict, as opposed to an error in the test."""


class Rejected(OSError):
    """An error response. It is an OSError, so that `until` retries."""


@dataclass
class Setup:
    """What a backup of a machine's configuration would hold."""

    flags: dict
    peer_url: str
    # Whether Quorate created the data directory, as opposed to etcd or etcdutl.
    is_native: bool = False
    # Whether Quorate gets --migrate-from-etcd. Running etcd sets it.
    has_migration_flag: bool = False
    # Whether the server has already started with the present --force-new-cluster.
    has_forced: bool = False


class Machine(Node):
    """`name` identifies the machine in steps. The member's name is a flag, and can change."""

    def __init__(self, name, directory):
        super().__init__(name, directory)
        self.wal = Path(directory, f"{name}.wal")
        self.setup = Setup({"name": name}, self.peer_url)
        # Names for the URLs, which are equal on both sides.
        self.aliases = {self.url: f"{name}:client", self.peer_url: f"{name}:peer"}

    @property
    def flags(self):
        return self.setup.flags

    @property
    def entry(self):
        """Its part of --initial-cluster."""
        return f"{self.flags['name']}={self.setup.peer_url}"

    def new_url(self):
        url = f"http://{HOST}:{free_port()}"
        self.aliases[url] = f"{self.name}:peer{len(self.aliases)}"
        return url

    def start(self, program, flags):
        own = {
            "data-dir": self.data,
            "listen-client-urls": self.url,
            "advertise-client-urls": self.url,
            "listen-peer-urls": self.setup.peer_url,
        }
        self.spawn([*program, *as_arguments(COMMON_FLAGS | own | flags)])

    def is_running(self):
        return self.process is not None and not self.process.has_ended()

    def last_lines(self, count):
        return "\n".join(self.log().splitlines()[-count:])

    def call(self, path, timeout_s=2, **body):
        try:
            status, response = self.request("POST", f"/v3/{path}", json.dumps(body), timeout_s=timeout_s)
        except http.client.HTTPException as error:
            raise OSError(f"{self.name}: {path}: {error!r}") from None
        if status != 200:
            raise Rejected(f"{self.name}: {path}: {response.decode(errors='replace').strip()}")
        return json.loads(response)

    def wipe(self, part):
        """Deletes the `whole` data directory or only `member`, and in both cases a separate WAL."""
        delete(self.data / "member" if part == "member" else self.data)
        delete(self.wal)

    def copy_to(self, folder):
        copy_tree(self.data, folder / "data")
        copy_tree(self.wal, folder / "wal")

    def copy_from(self, folder, part):
        if part == "member":
            copy_tree(folder / "data/member", self.data / "member")
        else:
            copy_tree(folder / "data", self.data)
        copy_tree(folder / "wal", self.wal)


def as_arguments(flags):
    return [f"--{flag}={value}" for flag, value in flags.items()]


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120)
    if done.returncode != 0:
        raise Failure(f"{command} exits with {done.returncode}: {done.stdout.decode(errors='replace')[-600:]}")


def delete(folder):
    if folder.exists():
        shutil.rmtree(folder)


def copy_tree(source, target):
    if source.exists():
        target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Most of a WAL is preallocated space.
        run("cp", "--archive", "--sparse=always", "--no-target-directory", source, target)
