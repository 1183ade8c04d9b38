"""The quiet client: probe.py PORT TOKEN. Puts until its input ends, then prints latencies and failures as JSON."""

import asyncio
import json
import random
import sys
import time

from client import OK, Grpc, Rpc
from messages import put

PUT = Rpc("KV/Put", put("probe"))
RESPONSE_WITHIN_S = 15


async def main(port, token):
    connection = await Grpc.connect(int(port), token=token)
    latencies_ms, failures = [], []

    async def measure():
        start = time.monotonic()
        try:
            outcome = (await asyncio.wait_for(connection.call(PUT), RESPONSE_WITHIN_S)).outcome
        except asyncio.TimeoutError:
            outcome = "no response"
        latencies_ms.append(1000 * (time.monotonic() - start))
        if outcome != OK:
            failures.append(outcome)

    await measure()
    latencies_ms.clear()
    print("ready", flush=True)
    stop, puts = asyncio.create_task(asyncio.to_thread(sys.stdin.read)), []
    # An open loop: a stall delays all the puts that are due during it, not just one.
    while not stop.done():
        puts.append(asyncio.create_task(measure()))
        await asyncio.sleep(random.uniform(0.005, 0.009))
    await asyncio.gather(*puts)
    print(json.dumps({"latencies_ms": sorted(latencies_ms), "failures": failures}))


asyncio.run(main(*sys.argv[1:]))
