"""Bounds blocking or harmful requests, adds two checks, and records which operations have succeeded."""

import itertools
import json
import os

import schemathesis
from urllib3.exceptions import ReadTimeoutError

from document import validate

LINES = "application/x-ndjson"
MESSAGES_MAX = 20
# A watch is closed after this many seconds of silence.
SILENT_S = 0.05
TURNS = itertools.cycle([True, False])


@schemathesis.hook
def before_call(ctx, case, kwargs):
    label, body = case.operation.label, case.body
    if label == "GET /watch":
        kwargs["hooks"] = {"response": leave_watch}
    elif label.endswith("/kv/{key}") and next(TURNS):
        # Random conditions, leases and revisions nearly always fail, so every second request has none.
        for name in "If-Match", "If-None-Match", "Idempotency-Key":
            case.headers.pop(name, None)
        for name in "lease", "revision":
            case.query.pop(name, None)
    elif label == "POST /locks/{name}":
        # A held lock would block the request. An invalid `wait` is kept.
        if not isinstance(body, (dict, list, str, int, float, type(None))) or body in ("", b""):
            case.body, case.media_type = {"wait": 0}, "application/json"
        elif isinstance(body, dict) and is_wait(body.get("wait")):
            body["wait"] = 0.01 if body.get("wait") else 0
    elif label == "POST /cluster/nodes" and isinstance(body, dict) and isinstance(body.get("peer_addrs"), list):
        # Only walk.py adds a member. An address without a waiting node would cause a 503 after a timeout.
        body["peer_addrs"] = [os.environ["OWN_PEER"] if ":" in str(one) and isinstance(one, str) else one for one in body["peer_addrs"]]


def is_wait(value):
    return value is None or (type(value) in (int, float) and 0 <= value <= 31_536_000)


def leave_watch(response, **_):
    """Treats the first messages as the whole response."""
    if response.status_code != 200 or response.request.method != "GET":
        return
    end = b"\n" if response.headers["content-type"] == LINES else b"\n\n"
    read = b""
    try:
        while read.count(end) < MESSAGES_MAX and (piece := response.raw.read1()):
            read += piece
            response.raw.connection.sock.settimeout(SILENT_S)
    except ReadTimeoutError:
        pass
    response.close()
    read = read[: read.rindex(end) + len(end)]
    response._content, response.raw = read, Replay(read, response.raw)


class Replay:
    """Replaces the connection: schemathesis reads server-sent events from there."""

    def __init__(self, content, raw):
        self.content, self.raw = content, raw

    def read1(self, *_, **__):
        content, self.content = self.content, b""
        return content

    def __getattr__(self, name):
        return getattr(self.raw, name)


@schemathesis.hook
def after_call(ctx, case, response):
    if response.status_code in (200, 201, 204) and case.method.upper() == case.operation.method.upper():
        with open("succeeded", "a") as file:
            print(case.operation.label, file=file)


def described(case, response):
    """The content that the document describes for this response, if any."""
    content_type = response.headers.get("content-type", [""])[0]
    responses = case.operation.definition.raw["responses"] if case.method.upper() == case.operation.method.upper() else {}
    found = responses.get(str(response.status_code), {})
    if "$ref" in found:
        found = case.operation.schema.raw_schema["components"]["responses"][found["$ref"].rpartition("/")[2]]
    return content_type, found.get("content", {}).get(content_type)


@schemathesis.check
def problem_is_described(ctx, response, case):
    content_type, content = described(case, response)
    if content and content_type == "application/problem+json":
        problem = response.json()
        name = problem["type"].rpartition(":")[2]
        assert name in content["examples"], f"the operation does not list the problem {name}"
        assert problem["status"] == response.status_code, "the problem has another status than the answer"
        if case.operation.label == "POST /auth/login":
            assert problem.get("outcome") != "unknown", "a login changes nothing"
        else:
            assert ("outcome" in problem) == (case.method.upper() != "GET"), "problems of writes have an outcome, and no others"


@schemathesis.check
def lines_are_described(ctx, response, case):
    content_type, content = described(case, response)
    if content and content_type == LINES:
        for line in response.content.splitlines():
            try:
                validate(case.operation.schema.raw_schema, content["schema"], json.loads(line))
            except ValueError as error:
                raise AssertionError(f"the message {line!r} is not described: {error}") from None
