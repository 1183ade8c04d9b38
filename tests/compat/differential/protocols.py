"""Clients for gRPC and for the JSON gateway. Responses have the gateway's format; errors have `code` and `message`."""

import contextlib
import http.client
import json
import queue
import re
import socket

import grpc
from google.protobuf.json_format import MessageToDict

from harness.rpc import Stream, collect, connect, responses_of, status_of
from script import METHODS

TIMEOUT_S = 30


class Ids:
    """Replaces server-chosen ids with their order of appearance, so a missing or changed id still differs."""

    def __init__(self):
        self.seen = {"cluster_id": {}, "member_id": {}, "raft_term": {}}

    def mapped(self, answer):
        header = answer.get("header", {})
        for name, seen in self.seen.items():
            if isinstance(header.get(name), str) and header[name] != "0":
                header[name] = seen.setdefault(header[name], f"#{len(seen) + 1}")
        return answer


class Grpc:
    is_duplex = True

    def __init__(self, address):
        self.channel = connect(address)
        self.ids = Ids()

    @staticmethod
    def encode(request, _step):
        return request.SerializeToString()

    def call(self, method, body):
        path = f"/etcdserverpb.{METHODS[method].service}/{method}"
        if method == "LeaseKeepAlive":
            call = self.channel.stream_stream(path)(iter([body, body]), TIMEOUT_S)
            return {"stream": list(self.answers(method, call))}
        try:
            return self._decode(method, self.channel.unary_unary(path)(body, TIMEOUT_S))
        except grpc.RpcError as error:
            return status_of(error)

    def watch(self):
        return GrpcWatch(self)

    def answers(self, method, call):
        yield from (self._decode(method, body) for body in responses_of(call))
        yield {"end": status_of(call)}

    def close(self):
        self.channel.close()

    def _decode(self, method, body):
        message = METHODS[method].response.FromString(body)
        answer, size = MessageToDict(message, preserving_proto_field_name=True), message.ByteSize()
        message.DiscardUnknownFields()
        if message.ByteSize() != size:
            answer["unknown_bytes"] = size - message.ByteSize()
        return self.ids.mapped(answer)


class GrpcWatch(Stream):
    def __init__(self, client):
        super().__init__(client.channel, "/etcdserverpb.Watch/Watch")
        self.inbox = queue.SimpleQueue()
        collect(client.answers("Watch", self.call), self.inbox)


class Json:
    is_duplex = False

    def __init__(self, address):
        self.address = address
        self.connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
        self.ids = Ids()

    @staticmethod
    def encode(request, step):
        numbers = "numbers" in step
        fields = MessageToDict(request, preserving_proto_field_name="camel_case" not in step, use_integers_for_enums=numbers)
        text = json.dumps(fields)
        # No key or value of the generator is all digits in base64.
        return (re.sub(r'"(-?\d+)"', r"\1", text) if numbers else text).encode()

    def call(self, method, body):
        try:
            self.connection.request("POST", f"/v3/{METHODS[method].route}", body)
            if method == "LeaseKeepAlive":
                return {"stream": list(self.answers(self.connection))}
            response = self.connection.getresponse()
            return self.ids.mapped(_parsed(response.read())) | _head(response)
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return {"broken": f"{self.address}: {error!r}"}

    def watch(self):
        return JsonWatch(self)

    def answers(self, connection):
        try:
            response = connection.getresponse()
            for line in map(_parsed, response):
                yield (self.ids.mapped(line["result"]) if list(line) == ["result"] else {"line": line}) | _head(response)
            response.close()
            yield {"end": {}}
        except (OSError, http.client.HTTPException) as error:
            yield {"end": {"broken": f"{self.address}: {error!r}"}}

    def close(self):
        self.connection.close()


class JsonWatch:
    def __init__(self, client):
        self.client, self.inbox = client, queue.SimpleQueue()
        self.connection = http.client.HTTPConnection(client.address)
        self.connection.connect()
        self.socket = self.connection.sock

    def send(self, body):
        self.connection.request("POST", "/v3/watch", body)
        collect(self.client.answers(self.connection), self.inbox)

    def half_close(self):
        """The request has ended already."""

    def close(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()


PROTOCOLS = {"grpc": Grpc, "json": Json}


def _head(response):
    return {"http": f"{response.status} {response.getheader('Content-Type')}"}


def _parsed(body):
    with contextlib.suppress(ValueError):
        if isinstance(document := json.loads(body), dict):
            return document
    return {"text": body.decode("latin-1")}
