"""Three nodes on loopback, each under a memory cap."""

import asyncio
import os
import re
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from client import OK, Grpc, Rpc, protocol_of
from harness.nodes import Node, as_cluster
from harness.protobuf import decode

CAP_MIB = 1024


class Failure(Exception):
    """The run cannot continue."""


def make_cgroup(name):
    """A memory cgroup below that of this process, in version 1 or 2; None if that is not possible."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, own = line.split(":", 2)
        if "memory" in controllers.split(","):
            mount, limit, swap = "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.swappiness"
        elif not controllers:
            mount, limit, swap = "/sys/fs/cgroup", "memory.max", "memory.swap.max"
        else:
            continue
        group = Path(mount + own) / name
        if (group.parent / "cgroup.procs").exists():
            try:
                group.mkdir()
                (group / limit).write_text(str(CAP_MIB << 20))
                if (group / swap).exists():
                    (group / swap).write_text("0")
                return group
            except OSError:
                with suppress(OSError):
                    group.rmdir()
    return None


class CappedNode(Node):
    def start(self, binary, flags, cleanup):
        command = [binary, *self.quorate_flags(), *flags]
        self.was_capped = False
        self.cgroup = make_cgroup(f"quorate-neighbours-{os.getpid()}-{self.name}")
        if self.cgroup:
            cleanup.callback(self.cgroup.rmdir)
            command = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.cgroup / "cgroup.procs", *command]
        cleanup.enter_context(self.spawn(command, env={**os.environ, "MIMALLOC_PURGE_DELAY": "0"}))
        self.proc = Path(f"/proc/{self.process.pid}")
        self.peak_mib = 0

    def watch_memory(self):
        with suppress(OSError):
            if peak := re.search(r"VmHWM:\s*(\d+)", (self.proc / "status").read_text()):
                self.peak_mib = max(self.peak_mib, int(peak[1]) >> 10)
        if self.peak_mib > CAP_MIB and not self.cgroup:
            self.was_capped = True
            self.process.kill()

    def reset_peak(self):
        self.watch_memory()
        (self.proc / "clear_refs").write_text("5")
        self.peak_mib = 0

    def cpu_s(self):
        with suppress(OSError):
            return sum(map(int, (self.proc / "stat").read_text().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")
        return 0

    def death(self):
        if (status := self.process.poll()) is None:
            return None
        cause = "was killed at the memory cap" if self.was_capped else f"died with status {status}"
        for name in ("memory.oom_control", "memory.events") if self.cgroup else ():
            with suppress(OSError):
                if re.search(r"oom_kill [1-9]", (self.cgroup / name).read_text()):
                    cause = "was killed by its cgroup: out of memory"
        return f"{self.name} {cause}"


class Cluster:
    def __init__(self, binary, cleanup):
        flags = ["--log-format", "text"]
        # Older versions, which may be measured for comparison, lack the flag.
        if b"--memory-limit-mib" in subprocess.check_output([binary, "--help"]):
            flags += ["--memory-limit-mib", str(CAP_MIB)]
        self.nodes = as_cluster(CappedNode(name, tempfile.gettempdir()) for name in ("n1", "n2", "n3"))
        for node in self.nodes:
            node.start(binary, flags, cleanup)
        self.token = ""
        self.term = 0
        self.leader = self.nodes[0]

    async def watch_memory(self):
        while True:
            for node in self.nodes:
                node.watch_memory()
            await asyncio.sleep(0.05)

    def deaths(self):
        return [death for node in self.nodes if (death := node.death())]

    async def call(self, request, node=None):
        """For setup: retries until the request succeeds, and returns the response's body."""
        deadline, outcome = time.monotonic() + 30, None
        while time.monotonic() < deadline and not self.deaths():
            try:
                connection = await protocol_of(request).connect((node or self.leader).port, token=self.token)
                try:
                    response = await asyncio.wait_for(connection.call(request, keep=True), 15)
                finally:
                    connection.close()
                if (outcome := response.outcome) == OK:
                    return response.body
            except (OSError, asyncio.TimeoutError) as error:
                outcome = repr(error)
            await asyncio.sleep(0.1)
        raise Failure(", ".join(self.deaths()) or f"{request.route}: {outcome}")

    async def call_all(self, requests, concurrency):
        requests, connection = iter(requests), await Grpc.connect(self.leader.port, token=self.token)

        async def work():
            for request in requests:
                if (await connection.call(request)).outcome != OK:
                    await self.call(request)

        await asyncio.gather(*(work() for _ in range(concurrency)))
        connection.close()

    async def count_elections(self):
        """Finds the leader. Returns by how much the term has grown since the last call."""
        for _ in range(300):
            statuses = [decode(await self.call(Rpc("Maintenance/Status"), node)) for node in self.nodes]
            term = max(status.get(6, 0) for status in statuses)
            for node, status in zip(self.nodes, statuses):
                if status.get(4) == decode(status[1])[2] and status[6] == term:
                    elections, self.term, self.leader = term - self.term, term, node
                    return elections
            await asyncio.sleep(0.1)
        raise Failure("there is no leader")

    async def settle(self, within_s):
        """Waits until the nodes together use less than 0.6 cores, so that a case is charged for the work that it leaves behind."""
        deadline = time.monotonic() + within_s
        while time.monotonic() < deadline:
            before = sum(node.cpu_s() for node in self.nodes)
            await asyncio.sleep(0.2)
            if sum(node.cpu_s() for node in self.nodes) - before < 0.6 * 0.2:
                return
