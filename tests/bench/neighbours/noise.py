"""The noisy client of one case: its connections, its deadline, and the outcomes that it got."""

import asyncio
import itertools
import time
from collections import Counter

from client import CLOSED, OK, Grpc, Http, Response, grpc_path, protocol_of, refusal
from harness.protobuf import decode

# Handshakes and evictions are shared by address, so several addresses are the worse case. None is the quiet client's.
SOURCES = [f"127.0.0.{n}" for n in range(2, 10)]
PAUSE_AFTER_REFUSAL_S = 0.02


class Noise:
    def __init__(self, cluster, duration_s):
        self.cluster, self.deadline = cluster, time.monotonic() + duration_s
        self.outcomes, self.routes, self.connections, self.streams = Counter(), set(), [], []
        self.sources = itertools.cycle(SOURCES)

    def is_on(self):
        return time.monotonic() < self.deadline

    async def connect(self, protocol=Grpc, read=True):
        connection = await protocol.connect(self.cluster.leader.port, next(self.sources), self.cluster.token, read)
        self.connections.append(connection)
        return connection

    async def call(self, connection, request, keep=False):
        self.routes.add(request.route)
        response = Response(CLOSED) if connection.is_closed else await connection.call(request, keep)
        self.outcomes[response.outcome] += 1
        if response.outcome != OK:
            await asyncio.sleep(PAUSE_AFTER_REFUSAL_S)
        return response

    async def once(self, request):
        return await self.call(await self.connect(protocol_of(request)), request, keep=True)

    async def repeat(self, clients, *requests, pause_s=0):
        """Each client sends the requests in turn until the deadline, and all of them at least once."""

        async def client():
            connections = {}
            while True:
                for request in requests:
                    protocol = protocol_of(request)
                    if protocol not in connections or connections[protocol].is_closed:
                        connections[protocol] = await self.connect(protocol)
                    await self.call(connections[protocol], request)
                    await asyncio.sleep(pause_s)
                if not self.is_on():
                    return

        await asyncio.gather(*(client() for _ in range(clients)))

    async def until_deadline(self, *work):
        """Cancels the work that is unfinished at the deadline."""
        tasks = [asyncio.ensure_future(one) for one in work]
        await asyncio.sleep(self.deadline - time.monotonic())
        for task in tasks:
            task.cancel()
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    def open(self, connection, method, keep=False):
        """A stream that stays open until the case ends."""
        self.routes.add(grpc_path(method))
        self.streams.append(connection.open(method, keep))
        return self.streams[-1]

    async def watch(self, connection, requests, confirm=True):
        """Creates watchers on a new stream. `confirm` counts the responses, and is only for watchers that have no events yet."""
        stream = self.open(connection, "Watch/Watch", keep=confirm)
        await stream.send(b"".join(requests))
        if confirm:
            for response in await stream.messages(len(requests)):
                reason = decode(response).get(6)
                self.outcomes[refusal(reason.decode()) if reason else "watchers"] += 1
            stream.keep = False

    async def hold(self, request, read=True, body_bytes=None):
        """An HTTP/1.1 request that stays open until the case ends, unless the node ends it."""
        self.routes.add(request.route)
        connection = await self.connect(Http, read)
        connection.send(request, body_bytes)
        outcome = "open"
        try:
            outcome = (await connection.receive()).outcome
        finally:
            self.outcomes[outcome] += 1

    def close(self):
        self.outcomes.update(stream.outcome or "open" for stream in self.streams)
        for connection in self.connections:
            connection.close()

    def summary(self):
        parts = [f"{outcome} ×{count:,}" for outcome, count in self.outcomes.most_common() if count]
        streams = self.streams + [connection for connection in self.connections if isinstance(connection, Http)]
        if mib := sum(stream.received_bytes for stream in streams) >> 20:
            parts.append(f"{mib:,} MiB streamed")
        return ", ".join(parts)
