"""Minimal gRPC and HTTP/1.1 clients. They discard responses unless asked to keep them, which leaves the CPU to the nodes.

The cases control frames, flow-control windows and source addresses, which `harness.rpc` cannot.
"""

import asyncio
import json
import re
import struct
from dataclasses import dataclass
from functools import cache
from urllib.parse import unquote

import hpack

from messages import framed

HOST = "127.0.0.1"
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE = 4
WINDOW_DEFAULT, WINDOW_MAX, FRAME_BYTES_MAX = 65_535, 2**31 - 1, 16_384
PACKAGES = {"Lock": "v3lockpb", "Election": "v3electionpb", "Health": "grpc.health.v1"}
OK, CLOSED = "ok", "connection closed"
REASONS = {
    "work budget": "work budget",
    "the response exceeds": "response size",
    "decoding it takes": "decoding memory",
    "too many watchers": "watcher memory",
    "no downgrade": "unsupported",
    "overloaded": "overloaded",
    "the node is busy": "overloaded",
}


@dataclass
class Response:
    outcome: str
    body: bytes = b""


def refusal(text):
    reason = next((short for part, short in REASONS.items() if part in text), None)
    return "refused: " + (reason or re.split("[;(|]", text)[0][:70].strip())


def grpc_path(method):
    return f"/{PACKAGES.get(method.split('/')[0], 'etcdserverpb')}.{method}"


class Rpc:
    """A gRPC request, such as Rpc("KV/Put", message)."""

    def __init__(self, method, body=b""):
        self.method, self.data, self.route = method, framed(body), grpc_path(method)


class Rest:
    """An HTTP/1.1 request, such as Rest("PUT /kv/a", 1). A body that is not bytes is sent as JSON."""

    def __init__(self, line, body=b""):
        self.route = line.split("?")[0]
        self.body = body if isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
        self.head = f"{line} HTTP/1.1\r\nhost: {HOST}\r\ncontent-length: {len(self.body)}\r\n".encode()


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


@cache
def header_block(method, token):
    headers = [(":method", "POST"), (":scheme", "http"), (":path", grpc_path(method)), (":authority", HOST)]
    headers += [("content-type", "application/grpc"), ("te", "trailers")] + ([("token", token)] if token else [])
    return hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(*header) for header in headers], huffman=False)


class Stream:
    def __init__(self, connection, number, keep):
        self.connection, self.number, self.keep = connection, number, keep
        self.window, self.received_bytes, self.body = connection.stream_window, 0, bytearray()
        self.outcome, self.ended, self.is_sent = None, asyncio.Event(), False

    async def room(self):
        """Waits until flow control allows sending. Returns the number of bytes, or 0 if the stream has ended."""
        connection = self.connection
        while not self.outcome:
            if not connection.is_paused and (room := min(self.window, connection.window)) > 0:
                return room
            connection.changed.clear()
            await connection.changed.wait()
        return 0

    def write(self, frames, payload_bytes):
        self.window -= payload_bytes
        self.connection.window -= payload_bytes
        self.connection.write(frames)

    async def send(self, data, end=False):
        rest = memoryview(data)
        while rest and (room := min(await self.room(), FRAME_BYTES_MAX)):
            part, rest = rest[:room], rest[room:]
            self.is_sent = end and not rest
            self.write(frame(DATA, END_STREAM if self.is_sent else 0, self.number, part), len(part))

    async def send_tiny_frames(self, count):
        """Sends zeros, one in each frame."""
        while count and (room := min(await self.room(), count, 10_000)):
            self.write(frame(DATA, 0, self.number, b"\0") * room, room)
            count -= room
            await asyncio.sleep(0)

    async def messages(self, count):
        """The next messages of a stream that keeps its body; fewer if it ends."""
        found = []
        while len(found) < count:
            if len(self.body) >= 5 and len(self.body) >= (end := 5 + int.from_bytes(self.body[1:5], "big")):
                found.append(bytes(self.body[5:end]))
                del self.body[:end]
            elif self.outcome:
                break
            else:
                await asyncio.sleep(0.01)
        return found

    def end(self, outcome):
        self.outcome = outcome
        self.connection.streams.pop(self.number, None)
        self.ended.set()
        self.connection.changed.set()


class Grpc(asyncio.Protocol):
    """An HTTP/2 connection. One that does not `read` never opens its streams' windows, like a gRPC client that is stuck."""

    @classmethod
    async def connect(cls, port, source=HOST, token="", read=True):
        loop = asyncio.get_running_loop()
        return (await loop.create_connection(lambda: cls(token, read), HOST, port, local_addr=(source, 0)))[1]

    def __init__(self, token, read):
        self.token, self.read = token, read
        self.streams, self.last_number, self.buffer, self.decoder = {}, -1, bytearray(), hpack.Decoder()
        self.window = self.stream_window = WINDOW_DEFAULT
        self.unacknowledged_bytes, self.is_paused, self.is_closed, self.changed = 0, False, False, asyncio.Event()

    def open(self, method, keep=False):
        self.last_number += 2
        stream = self.streams[self.last_number] = Stream(self, self.last_number, keep)
        self.write(frame(HEADERS, END_HEADERS, stream.number, header_block(method, self.token)))
        if self.is_closed:
            stream.end(CLOSED)
        return stream

    async def call(self, request, keep=False):
        stream = self.open(request.method, keep)
        await stream.send(request.data, end=True)
        await stream.ended.wait()
        return Response(stream.outcome, bytes(stream.body[5:]))

    def write(self, data):
        if not self.transport.is_closing():
            self.transport.write(data)

    def close(self):
        self.transport.abort()

    def connection_made(self, transport):
        self.transport = transport
        settings = struct.pack(">HI", INITIAL_WINDOW_SIZE, WINDOW_MAX if self.read else WINDOW_DEFAULT)
        self.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, settings))
        self.write(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW_MAX - WINDOW_DEFAULT)))

    def connection_lost(self, _):
        self.is_closed = True
        for stream in list(self.streams.values()):
            stream.end(CLOSED)

    def pause_writing(self):
        self.is_paused = True

    def resume_writing(self):
        self.is_paused = False
        self.changed.set()

    def data_received(self, data):
        self.buffer += data
        buffer, at = self.buffer, 0
        while len(buffer) - at >= 9:
            head, flags, number = struct.unpack_from(">IBI", buffer, at)
            if (end := at + 9 + (head >> 8)) > len(buffer):
                break
            self.handle(head & 255, flags, number, buffer[at + 9 : end])
            at = end
        del buffer[:at]
        if self.unacknowledged_bytes > WINDOW_MAX // 2:
            self.write(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", self.unacknowledged_bytes)))
            self.unacknowledged_bytes = 0

    def handle(self, kind, flags, number, payload):
        stream = self.streams.get(number)
        if kind == DATA:
            self.unacknowledged_bytes += len(payload)
            if stream:
                stream.received_bytes += len(payload)
                if stream.keep:
                    stream.body += payload
        elif kind == HEADERS:
            headers = dict(self.decoder.decode(bytes(payload)))
            if stream and flags & END_STREAM:
                if not stream.is_sent:
                    self.write(frame(RESET, 0, number, bytes(4)))
                is_ok = headers.get("grpc-status") == "0"
                stream.end(OK if is_ok else refusal(unquote(headers.get("grpc-message", str(headers)))))
        elif kind == RESET and stream:
            stream.end("stream reset")
        elif kind == PING and not flags & ACK:
            self.write(frame(PING, ACK, 0, payload))
        elif kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, self.stream_window)
            for stream in self.streams.values():
                stream.window += window - self.stream_window
            self.stream_window = window
            self.write(frame(SETTINGS, ACK, 0))
            self.changed.set()
        elif kind == WINDOW_UPDATE and (owner := stream if number else self):
            owner.window += int.from_bytes(payload, "big")
            self.changed.set()


class Http:
    """An HTTP/1.1 connection."""

    @classmethod
    async def connect(cls, port, source=HOST, token="", read=True):
        self = cls()
        self.reader, self.writer = await asyncio.open_connection(HOST, port, local_addr=(source, 0), limit=1 << 20)
        self.head_end = (f"authorization: Bearer {token}\r\n\r\n" if token else "\r\n").encode()
        self.received_bytes, self.is_closed = 0, False
        if not read:
            self.writer.transport.pause_reading()
        return self

    def send(self, request, body_bytes=None):
        self.writer.write(request.head + self.head_end + request.body[:body_bytes])

    async def call(self, request, keep=False):
        self.send(request)
        return await self.receive(keep)

    async def receive(self, keep=False):
        try:
            head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
            is_ok = head[9:10] in b"23"
            body = b"".join([part async for part in self.parts(head) if keep or not is_ok])
        except (OSError, EOFError):
            self.close()
            return Response(CLOSED)
        if b"connection: close" in head:
            self.close()
        if is_ok:
            return Response(OK, body)
        problem = json.loads(body) if body.startswith(b"{") else {}
        kind = problem.get("type", "").rpartition(":")[2]
        return Response(refusal(problem.get("message") or f"{head[9:12].decode()} {kind}; {problem.get('detail')}"))

    async def parts(self, head):
        if length := re.search(rb"content-length: (\d+)", head):
            for left in range(int(length[1]), 0, -(1 << 20)):
                yield await self.reader.readexactly(min(left, 1 << 20))
        elif b"transfer-encoding: chunked" in head:
            while size := int(await self.reader.readuntil(b"\r\n"), 16):
                self.received_bytes += size
                yield await self.reader.readexactly(size)
                await self.reader.readexactly(2)
            await self.reader.readuntil(b"\r\n")

    def close(self):
        self.is_closed = True
        self.writer.transport.abort()


def protocol_of(request):
    return Grpc if isinstance(request, Rpc) else Http
