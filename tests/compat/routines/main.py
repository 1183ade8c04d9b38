"""main.py BINARY ETCD_FOLDER OUTPUT_FOLDER [SEED | FIRST..LAST]…: prints `passed NAME` or `failed NAME` for each."""

import collections
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import refusals
from comparison import Comparison
from generator import WEIGHTS, generate
from harness.nodes import kill_started
from machine import Failure
from side import Exited

BINARY, TOOLS, OUTPUT, *SELECTED = sys.argv[1:]
# Together they draw every routine. Seeds 11 and 462 have a second forced cluster and a second member update.
DEFAULT_SEEDS = [1, 2, 3, 7, 8, 10, 11, 379, 462]
IS_ETCD = subprocess.check_output([BINARY, "--version"], timeout=60).startswith(b"etcd Version")


@dataclass
class Result:
    steps: list
    refused: dict
    failure: str = None
    logs: str = None

    @property
    def kind(self):
        """What a shorter sequence has to reproduce."""
        return self.failure and (self.steps[-1]["do"], self.failure.partition(":")[0])


def main():
    if not IS_ETCD:
        print("passed" if refusals.phrases() else "failed", f"the manual has the section {refusals.HEADING!r}")
    routines = collections.Counter()
    refused = collections.Counter()
    for name, steps in sequences():
        result = execute(steps)
        routines.update(step["do"] for step in result.steps)
        refused.update(result.refused.values())
        if result.failure:
            explain(name, shrink(result, float(os.environ.get("SHRINK_SECONDS", 0))))
        print("failed" if result.failure else "passed", name)
    print("routines:", dict(routines.most_common()))
    print("refusals:", dict(refused.most_common()))


def sequences():
    if replay := os.environ.get("REPLAY"):
        yield "replay", [json.loads(line) for line in Path(replay).read_text().splitlines()]
        return
    if not SELECTED:
        missing = set(WEIGHTS) - {step["do"] for seed in DEFAULT_SEEDS for step in generate(seed)}
        assert not missing, f"choose default seeds that also draw {missing}"
    for selection in SELECTED or map(str, DEFAULT_SEEDS):
        first, _, last = selection.partition("..")
        for seed in range(int(first), int(last or first) + 1):
            yield f"seed-{seed}", generate(seed)


def execute(steps):
    directory = Path(tempfile.mkdtemp(prefix="sequence-", dir=".")).resolve()
    comparison = Comparison(directory, TOOLS, None if IS_ETCD else BINARY)
    result = Result(comparison.taken, comparison.refused)
    try:
        comparison.run(steps)
    except (Failure, Exited) as failure:
        is_reference = comparison.busy is comparison.theirs
        result.failure = f"the reference fails: {failure}" if is_reference else str(failure)
        result.logs = comparison.busy.logs(lines=6)
    finally:
        kill_started()
    if not (result.failure and os.environ.get("KEEP")):
        shutil.rmtree(directory)
    return result


def shrink(result, seconds):
    """Tries to omit each step once, from the last to the first. The bootstrap and the failing step stay."""
    deadline = time.monotonic() + seconds
    for index in reversed(range(1, len(result.steps) - 1)):
        if time.monotonic() < deadline and index < len(result.steps) - 1:
            shorter = execute(result.steps[:index] + result.steps[index + 1 :])
            if shorter.kind == result.kind:
                result = shorter
    return result


def explain(name, result):
    file = Path(OUTPUT, f"{name}.jsonl")
    file.parent.mkdir(exist_ok=True)
    file.write_text("".join(json.dumps(step) + "\n" for step in result.steps))
    print(f"==== {name}, to repeat with REPLAY={file}")
    for number, step in enumerate(result.steps, 1):
        refusal = f"  (refused: {result.refused[number]})" if number in result.refused else ""
        print(f"{number:3} {json.dumps(step)}{refusal}")
    print(f"At the last step: {result.failure}")
    for line in result.logs.splitlines():
        print("   ", line[:900])


main()
