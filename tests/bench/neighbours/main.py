"""Runs the cases and prints the table: main.py BINARY. See README.md."""

import asyncio
import json
import math
import os
import re
import resource
import signal
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import data
import routes
from cases import CASES
from cluster import CAP_MIB, Cluster, Failure
from noise import Noise

DURATION_S = float(os.environ.get("DURATION", 2))
# How long to wait for the requests in flight at a case's deadline, and then for the work that they leave behind.
FINISHES_WITHIN_S, SETTLES_WITHIN_S = 20, 3


async def measure(cluster, case, failures):
    """Prints the row of a case. Returns the routes that it used."""
    arguments = [Path(__file__).with_name("probe.py"), str(cluster.leader.port), cluster.token]
    probe = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE)
    if not await probe.stdout.readline():
        raise Failure("the quiet client did not start")
    for node in cluster.nodes:
        node.reset_peak()
    start, noise, problems = time.monotonic(), Noise(cluster, DURATION_S), []
    within_s = DURATION_S + FINISHES_WITHIN_S + case.extra_s
    try:
        await asyncio.wait_for(case.run(noise), within_s)
    except asyncio.TimeoutError:
        noise.outcomes[f"unfinished after {within_s:.0f} s"] += 1
    except OSError as error:
        problems.append(f"the noisy client failed: {error}")
    noise.close()
    await cluster.settle(SETTLES_WITHIN_S)
    probe.stdin.close()
    puts = json.loads((await probe.communicate())[0])

    elections = "?" if cluster.deaths() else await cluster.count_elections()
    problems += [f"{count} puts failed: {outcome}" for outcome, count in Counter(puts["failures"]).items()]
    if elections not in (0, "?"):
        problems.append(f"{elections} elections")
    is_demanded = case.expects and (data.KEYS >= data.KEYS_FULL or not case.expects.startswith("refused"))
    if is_demanded and not noise.outcomes[case.expects]:
        problems.append(f'the noisy client never got "{case.expects}"')
    if noise.outcomes[case.never]:
        problems.append(f'the noisy client got "{case.never}"')
    failures += [f"{case.name}: {problem}" for problem in problems]

    latencies_ms = puts["latencies_ms"]
    p99_ms = latencies_ms[math.ceil(0.99 * len(latencies_ms)) - 1]
    peak_mib = max(node.peak_mib for node in cluster.nodes)
    name = case.name + (" **FAILED**" if problems or cluster.deaths() else "")
    print(f"| {name} | {noise.summary()} | {time.monotonic() - start:.0f} | {p99_ms:.1f} | {latencies_ms[-1]:.1f} | {peak_mib} | {elections} |")
    if cluster.deaths():
        raise Failure(f"{case.name}: {', '.join(cluster.deaths())}")
    return noise.routes


async def run(cluster, cases, failures):
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    watcher = asyncio.create_task(cluster.watch_memory())
    prepared, used, all_routes = set(), set(), routes.all_routes()

    async def prepare(preparation):
        await preparation(cluster)
        prepared.add(preparation)
        await cluster.settle(10)
        if elections := await cluster.count_elections():
            failures.append(f"{elections} elections while preparing the {preparation.__name__}")

    await cluster.count_elections()
    start = time.monotonic()
    await prepare(data.keys)
    cap = "a cgroup" if all(node.cgroup for node in cluster.nodes) else "a watch on its resident memory"
    print(f"{data.KEYS:,} keys, loaded in {time.monotonic() - start:.0f} s. Each node is capped at {CAP_MIB} MiB by {cap}.\n")
    print("| case | the noisy client got | duration, s | put p99, ms | put maximum, ms | peak memory, MiB | elections |")
    print("|---|---|--:|--:|--:|--:|--:|")
    for case in cases:
        for preparation in case.needs:
            if preparation not in prepared:
                await prepare(preparation)
        used |= await measure(cluster, case, failures)
    if cases == CASES:
        failures += [f"no case has used {route}" for route in routes.uncovered(all_routes, used)]
    watcher.cancel()


def main(binary):
    start, failures = time.monotonic(), []
    cases = [case for case in CASES if re.search(os.environ.get("CASES", ""), case.name)]
    if not cases:
        sys.exit("CASES matches no case")
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with ExitStack() as cleanup:
        cluster = Cluster(binary, cleanup)
        try:
            asyncio.run(run(cluster, cases if cases[0] is CASES[0] else [CASES[0], *cases], failures))
        except Failure as failure:
            failures.append(str(failure))
            for node in cluster.nodes:
                print(f"\n{node.name}:", *node.log().splitlines()[-10:], sep="\n", file=sys.stderr)
    print("", *(f"FAILED: {failure}" for failure in failures), sep="\n")
    print(f"RESULT neighbours: {len(failures)} failures, {time.monotonic() - start:.0f} s")
    sys.exit(1 if failures else 0)


main(sys.argv[1])
