"""The four methods that outlast a request, over gRPC and over the JSON gateway."""

import base64
import contextlib
import http.client
import json
import queue
import re
import socket

import grpc

from harness import protobuf, rpc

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
        rpc.collect(responses, self.inbox)

    def next(self):
        try:
            return self.inbox.get(timeout=TIMEOUT_S)
        except queue.Empty:
            return "silent"


class GrpcCall(Call):
    def __init__(self, address, method, token, request):
        self.method = method
        self.channel = rpc.connect(address)
        self.stream = rpc.Stream(self.channel, "/" + METHODS[method][0], token)
        self.send(request)
        if method in ("Observe", "Lock"):
            self.stream.half_close()
        super().__init__(self._responses())

    def send(self, request):
        self.stream.send(_encode(request, METHODS[self.method][2]))

    def close(self):
        self.stream.close()
        self.channel.close()

    def _responses(self):
        for message in rpc.responses_of(self.stream.call):
            yield _decode(message, RESPONSE_FIELDS[self.method])
        status = rpc.status_of(self.stream.call)
        # gRPC itself reports a broken connection.
        yield DISCONNECTED if status["code"] == 14 and "etcdserver:" not in status["message"] else _ending(**status)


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


def _encode(request, numbers):
    return b"".join(
        protobuf.field(numbers[name], _encode(value, numbers) if isinstance(value, dict) else value)
        for name, value in request.items()
    )


def _decode(message, names):
    return {
        names[number]: value.decode("latin-1") if isinstance(value, bytes) else value
        for number, value in protobuf.decode(message).items()
        if number in names
    }
