"""The four methods that outlast a request, over gRPC and over the JSON gateway."""

import base64
import contextlib
import http.client
import json
import queue
import re
import socket
import threading

import grpc

TIMEOUT_S = 40
DISCONNECTED = "disconnected"
# The gRPC method, the gateway's path, and the number of each field that is sent.
METHODS = {
    "Watch": ("etcdserverpb.Watch/Watch", "watch", {"create_request": 1, "key": 1, "start_revision": 3}),
    "LeaseKeepAlive": ("etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive", {"ID": 1}),
    "Observe": ("v3electionpb.Election/Observe", "election/observe", {"name": 1}),
    "Lock": ("v3lockpb.Lock/Lock", "lock/lock", {"name": 1, "lease": 2}),
}
# The fields that are read.
RESPONSE_FIELDS = {
    "Watch": {3: "created", 4: "canceled", 6: "cancel_reason", 11: "events"},
    "LeaseKeepAlive": {3: "TTL"},
    "Observe": {2: "kv"},
    "Lock": {2: "key"},
}


def to_json(request):
    return json.dumps(request, default=lambda data: base64.b64encode(data).decode())


class Call:
    """A call in progress. Its inbox receives each response as a dict, and at last a text that says how it ended."""

    def __init__(self, responses):
        self.inbox = queue.SimpleQueue()
        threading.Thread(target=lambda: [self.inbox.put(response) for response in responses], daemon=True).start()

    def next(self):
        try:
            return self.inbox.get(timeout=TIMEOUT_S)
        except queue.Empty:
            return "silent"


class GrpcCall(Call):
    def __init__(self, address, method, token, request):
        self.method, self.requests = method, queue.SimpleQueue()
        options = [("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0), ("grpc.use_local_subchannel_pool", 1)]
        self.channel = grpc.insecure_channel(address, options)
        self.send(request)
        if method in ("Observe", "Lock"):
            self.requests.put(None)
        start = self.channel.stream_stream("/" + METHODS[method][0])
        self.call = start(iter(self.requests.get, None), metadata=[("token", token)] if token else [])
        super().__init__(self._responses())

    def send(self, request):
        self.requests.put(_encode(request, METHODS[self.method][2]))

    def close(self):
        self.requests.put(None)
        self.channel.close()

    def _responses(self):
        with contextlib.suppress(grpc.RpcError):
            yield from (_decode(message, RESPONSE_FIELDS[self.method]) for message in self.call)
        code, message = self.call.code().value[0], self.call.details() or ""
        # gRPC itself reports a broken connection.
        yield DISCONNECTED if code == 14 and "etcdserver:" not in message else _ending(code, message)


class JsonCall(Call):
    def __init__(self, address, method, token, request):
        self.connection = http.client.HTTPConnection(address)
        headers = {"Authorization": token} if token else {}
        self.connection.request("POST", f"/v3/{METHODS[method][1]}", to_json(request), headers)
        self.socket = self.connection.sock
        super().__init__(self._responses())

    def close(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)

    def _responses(self):
        try:
            response = self.connection.getresponse()
            # Unlike iteration, `read1` reports a chunked body that breaks off.
            rest = b""
            while chunk := response.read1():
                *lines, rest = (rest + chunk).split(b"\n")
                yield from map(_from_json, lines)
            yield _from_json(rest) if rest else _ending(0, "")
        except (OSError, http.client.HTTPException):
            yield DISCONNECTED


def _from_json(line):
    document = json.loads(line)
    error = document["error"] if isinstance(document.get("error"), dict) else document
    if "message" not in error:
        return document.get("result", document)
    return _ending(error.get("grpc_code", error.get("code")), error["message"])


def _ending(code, message):
    name = next(status.name for status in grpc.StatusCode if status.value[0] == code)
    return f"{name} ({reason_of(message)})" if code else "ended without an error"


def reason_of(message):
    """The part of an error that clients compare."""
    return re.sub(r"^.*(etcdserver|auth): |;.*", "", message)


def _varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def _encode(request, numbers):
    out = b""
    for name, value in request.items():
        if isinstance(value, int):
            out += _varint(numbers[name] << 3) + _varint(value)
        else:
            data = _encode(value, numbers) if isinstance(value, dict) else value
            out += _varint(numbers[name] << 3 | 2) + _varint(len(data)) + data
    return out


def _decode(message, names):
    data, fields = iter(message), {}

    def varint(byte):
        return byte if byte < 128 else byte & 127 | varint(next(data)) << 7

    for first in data:
        tag, value = varint(first), varint(next(data))
        if tag & 7 == 2:
            value = bytes(next(data) for _ in range(value)).decode("latin-1")
        if tag >> 3 in names:
            fields[names[tag >> 3]] = value
    return fields
