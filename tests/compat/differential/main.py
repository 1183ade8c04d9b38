"""main.py QUORATE ETCD FOLDER_FOR_SCRIPTS, started by `run`. README.md has the variables."""

import os
import random
import sys
import time
from pathlib import Path

import script
from comparison import Counts, first_difference
from generator import Generator
from protocols import PROTOCOLS
from servers import Both
from shrink import shrink

# etcd sends at most 1,000 revisions in one watch response.
SCRIPT_STEPS = 1000


def main(quorate, etcd, folder):
    protocols = os.environ.get("PROTOCOLS", "").split() or list(PROTOCOLS)
    if not set(protocols) <= set(PROTOCOLS):
        sys.exit(f"PROTOCOLS is {' '.join(protocols)!r}: set it to grpc, json or both")
    first_seed = number("SEED", random.randrange(10**9))
    results = []
    for protocol in protocols:
        counts = Counts()
        failed = not are_equal(Both(quorate, etcd), protocol, first_seed, counts, Path(folder))
        print_counts(protocol, counts)
        results.append((protocol, counts, failed))
    for protocol, counts, failed in results:
        print(f"RESULT differential {protocol}: {counts.steps.total()} passed, {failed:d} failed, 0 skipped")
    return int(any(failed for _, _, failed in results))


def are_equal(programs, protocol, first_seed, counts, folder):
    shrink_s = number("SHRINK_SECONDS", 0 if os.environ.get("REPLAY") else 300)
    for name, steps in scripts(protocol, first_seed):
        if difference := first_difference(programs, PROTOCOLS[protocol], steps, counts):
            print(f"FAILED: {protocol}, {name}: {difference}")
            steps = steps[: difference.step + 1]
            if shrink_s:
                steps = shortest(programs, PROTOCOLS[protocol], steps, difference, time.monotonic() + shrink_s)
            folder.mkdir(exist_ok=True)
            file = folder / f"{protocol}-{name}.jsonl"
            file.write_text(script.dumps(steps))
            print(f"Run it again with PROTOCOLS={protocol} REPLAY={file}")
            return False
    return True


def scripts(protocol, first_seed):
    if file := os.environ.get("REPLAY"):
        try:
            yield "replay", script.loads(Path(file).read_text())
        except (OSError, ValueError) as error:
            sys.exit(f"REPLAY must name a file with one step on each line: {error}")
        return
    operations = number("OPERATIONS", 2000)
    print(f"To repeat this run: PROTOCOLS={protocol} SEED={first_seed} OPERATIONS={operations}")
    for seed, left in enumerate(range(operations, 0, -SCRIPT_STEPS), first_seed):
        yield f"seed-{seed}", Generator(seed, protocol).script(min(left, SCRIPT_STEPS))


def shortest(programs, protocol, steps, difference, deadline):
    def fails(candidate):
        nonlocal difference
        found = time.monotonic() < deadline and first_difference(programs, protocol, candidate, Counts())
        if found and found.kind() == difference.kind():
            difference = found
            return True
        return False

    short = shrink(steps, fails)
    cut_off = "" if time.monotonic() < deadline else ", when SHRINK_SECONDS were over"
    print(f"Shrunk from {len(steps)} steps to {len(short)}{cut_off}:\n{script.dumps(short)}{difference}")
    return short


def print_counts(protocol, counts):
    for title, counter in (("operations", counts.steps), ("answers of etcd", counts.answers), ("exempt", counts.exempt)):
        print(f"{protocol}, {title}:")
        for name, count in counter.most_common():
            print(f"{count:9}  {name}")


def number(variable, default):
    text = os.environ.get(variable) or str(default)
    if not text.isdecimal():
        sys.exit(f"{variable} is {text!r}: set it to a whole number, such as {default}")
    return int(text)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
