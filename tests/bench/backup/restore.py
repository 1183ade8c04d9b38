"""Measures the restore of a large archive: see README.md."""

import os
import shutil
import subprocess
import time

from cluster import IDENTITY, Cluster, backup_flags
from harness.nodes import Node

WRITES = int(os.environ.get("WRITES", 3_600_000))
MEMORY_MIB_MAX = 512


def timed(command):
    """The seconds and the peak memory in MiB of a command that starts with a cold page cache."""
    os.sync()
    for folder, _, names in os.walk("archive"):
        for name in names:
            with open(os.path.join(folder, name), "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    started = time.monotonic()
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, command
    os.sync()
    return time.monotonic() - started, usage.ru_maxrss // 1024


def restore(binary):
    keys = int(os.environ.get("MEGABYTES", 5000)) * 1_000_000 // 2048
    url = f"file://{os.path.abspath('archive')}"
    with Cluster(binary, "large", size=1) as cluster:
        cluster.fill(keys)
        cluster.restart_with(backup_flags(url))
        cluster.wait_archived()
        # At full speed, so that no second base is due before the end.
        written = 0
        while written < WRITES:
            written += cluster.bench("--load=put", f"--keys={keys}", "--warm-up=0", "--seconds=5")["put"]["succeeded"]
        cluster.wait_archived()
        [timeline] = cluster.run("backup", "list", url)["timelines"]
        assert timeline["bases"] == 1 and not timeline["gaps"], timeline

    copy_s, _ = timed(["cp", "-r", "--reflink=never", "archive", "copy"])
    shutil.rmtree("copy")
    with Node("restored", ".") as node:
        restore_s, peak_mib = timed([binary, "restore", url, f"--identity={IDENTITY}", *node.quorate_flags()])
        assert peak_mib < MEMORY_MIB_MAX, f"the restore has used {peak_mib} MiB"
        node.spawn([binary, *node.quorate_flags()]).wait_ready()
        assert node.request("GET", f"/kv/bench-{keys - 1:026}")[0] == 200
    shutil.rmtree("restored")
    shutil.rmtree("archive")
    what = f"{keys} keys and {written} writes, {timeline['bytes'] / 1e9:.1f} GB"
    return f"{what}: restored in {restore_s:.0f} s with {peak_mib} MiB; copied in {copy_s:.0f} s"
