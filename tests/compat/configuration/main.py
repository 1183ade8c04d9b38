"""Runs each case of cases.py on etcd and on Quorate. A case passes if all observations are equal.

Usage: main.py BINARY ETCD_FOLDER [PART_OF_NAME...], in a folder with tls/. Writes the file `results`.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from cases import CASES, every_flag
from harness.nodes import Process, until
from probes import Node

START_TIMEOUT_S = 60


def observe(case, program, etcdctl):
    """Starts the program in an empty folder, and returns what the case's probes see."""
    folder = Path("case").absolute()
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "tls").symlink_to("../tls")
    if case.file is not None:
        (folder / "etcd.yml").write_bytes(case.file if isinstance(case.file, bytes) else case.file.encode())
    seen = {}
    for start, arguments in enumerate([*case.before, case.arguments]):
        arguments = [argument.replace("$PWD", str(folder)) for argument in arguments]
        # Under the name etcd, Quorate has its dialect.
        with Process(["etcd", *arguments], "node.log", executable=program, cwd=folder, env=case.variables) as process:
            node = Node(case.url.replace("$PWD", str(folder)), case.http_url, folder, etcdctl)
            seen["starts"] = has_started(process, node)
            if seen["starts"] and start == len(case.before):
                seen.update((probe.__name__, probe(node)) for probe in case.probes)
    return seen


def has_started(process, node):
    def describe():
        return f"{process.args} serves at {node.url} or exits:\n{Path('node.log').read_text()}"

    until(describe, lambda: process.has_ended() or node.is_serving(), START_TIMEOUT_S)
    return not process.has_ended()


def main():
    binary, tools, *parts = sys.argv[1:]
    etcd, etcdctl = os.path.join(tools, "etcd"), os.path.join(tools, "etcdctl")
    cases = [*CASES, every_flag(subprocess.run([etcd, "--help"], capture_output=True, text=True).stdout)]
    assert len({case.name for case in cases}) == len(cases), "two cases have one name"
    with open("results", "w") as results:
        for case in cases:
            if parts and not any(part in case.name for part in parts):
                continue
            theirs = observe(case, etcd, etcdctl)
            # A mistake in a case would make both refuse it, and it would pass.
            if theirs["starts"] != case.etcd_starts:
                sys.exit(f"FAILED: {case.name}: etcd gives {theirs}:\n{Path('node.log').read_text()[-1500:]}")
            ours = observe(case, binary, etcdctl)
            print("passed" if ours == theirs else "failed", case.name, file=results)
            if ours["starts"] != theirs["starts"]:
                why = "starts" if ours["starts"] else Path("node.log").read_text().strip()[-300:]
                print(f"{case.name}: etcd {'starts' if theirs['starts'] else 'refuses'}; here: {why}")
                continue
            for probe in theirs:
                if ours[probe] != theirs[probe]:
                    print(f"{case.name}: {probe} is {ours[probe]}, and in etcd {theirs[probe]}")


main()
