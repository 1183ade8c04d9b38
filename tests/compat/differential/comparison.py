"""Runs a script against both servers, step by step, up to the first difference."""

import collections
import contextlib
import dataclasses
import json
import re
import time

import servers
from exemptions import Exemptions
from journal import Journal
from script import request_of, rpc
from servers import Both
from stream import BARRIER, Stream

# The final state is compared too.
LAST_STEPS = [{"do": "Range", "request": {"key": "\0", "range_end": "\0"}}, {"do": "LeaseLeases"}, {"do": "Flush"}]
# A shorter lease could expire during a script, at a different step in each server.
LASTING_TTL_S = 3600


@dataclasses.dataclass
class Counts:
    steps: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    answers: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    exempt: collections.Counter = dataclasses.field(default_factory=collections.Counter)


@dataclasses.dataclass
class Difference:
    step: int
    answers: Both

    def place(self):
        return _place(*self.answers)

    def kind(self):
        """What stays the same while a script shrinks."""
        field = re.sub(r"[-\d]+", "", self.place()).rstrip("/").rpartition("/")[2]
        return [field, *(answer.get("answer", {}).get("code") for answer in self.answers)]

    def __str__(self):
        lines = (f"  {name}: {json.dumps(answer, sort_keys=True)[:3000]}" for name, answer in self.answers._asdict().items())
        return "\n".join([f"step {self.step + 1} differs at {self.place()}", *lines])


def first_difference(programs, protocol, steps, counts):
    with servers.running(programs) as addresses, contextlib.closing(Comparison(addresses, protocol, counts)) as comparison:
        for number, step in enumerate(steps + LAST_STEPS):
            answers = comparison.run(step)
            if answers.quorate != answers.etcd:
                return Difference(number, answers)
            if number < len(steps):
                counts.steps[step["do"]] += 1
    return None


class Comparison:
    def __init__(self, addresses, protocol, counts):
        self.counts = counts
        self.clients = Both(*map(protocol, addresses))
        self.journal = Journal(addresses.etcd)
        self.exemptions = Exemptions(counts.exempt)
        self.streams = {}
        self.chosen_lease = 0

    def run(self, step):
        """Runs a step, and returns each server's responses."""
        said, number = Both({}, {}), step.get("stream", 0)
        match step["do"]:
            case "Watch":
                self._watch(number, step)
            case "HalfClose":
                for stream in self.streams.get(number, ()):
                    stream.half_close()
            case "Close":
                self._close_stream(number)
            case "Flush":
                for stream in sum(self.streams.values(), ()):
                    stream.flush()
            case _:
                said.quorate["answer"], said.etcd["answer"] = self._call(step)
        for number, streams in self.streams.items():
            answers = Both(*(stream.answers() for stream in streams))
            if any(answers):
                self._count_watched(answers.etcd)
                self.exemptions.align_watched(answers)
                said.quorate[f"stream {number}"], said.etcd[f"stream {number}"] = answers
        if step["do"] == "Watch" and self._may_be_behind(step, said.etcd):
            self.journal.wait_for_old_watchers()
        return said

    def close(self):
        for number in list(self.streams):
            self._close_stream(number)
        for client in (*self.clients, self.journal):
            client.close()

    def _call(self, step):
        method, request, began = step["do"], request_of(step, self._look_up), time.monotonic()

        def ask(client):
            return client.call(method, step["raw"].encode("latin-1") if "raw" in step else client.encode(request, step))

        ours = ask(self.clients.quorate)
        if self.exemptions.is_refused_on_purpose(step, request, ours):
            return Both(ours, ours)
        self.exemptions.adapt_for_etcd(request)
        if method == "LeaseGrant" and request.ID == 0 and int(ours.get("ID", 0)) > 0:
            # With the same id in both servers, lease comparisons have the same result. etcd rejects an id in use.
            request.ID = self.chosen_lease = int(ours["ID"])
        answers = Both(ours, ask(self.clients.etcd))
        self.exemptions.align(step, request, answers, time.monotonic() - began)
        self.counts.answers[answers.etcd.get("message", "success")] += 1
        if "header" in answers.etcd:
            self._note_success(method, request, answers.etcd)
        return answers

    def _note_success(self, method, request, answer):
        self.journal.advance(int(answer["header"]["revision"]))
        if method == "Compact":
            self.journal.compacted = request.revision
        if method == "LeaseGrant" and request.TTL < LASTING_TTL_S:
            for client in self.clients:
                client.call("LeaseRevoke", client.encode(rpc.LeaseRevokeRequest(ID=request.ID), {}))

    def _watch(self, number, step):
        request = request_of(step, self._look_up)
        if number not in self.streams or not self.streams[number].etcd.can_send:
            self._close_stream(number)
            self.streams[number] = Both(*(Stream(client, self.journal) for client in self.clients))
        self.streams[number].quorate.send(request, step)
        self.streams[number].etcd.send(*((BARRIER, {}) if self.exemptions.is_watcher_refused(request) else (request, step)))

    def _may_be_behind(self, step, said):
        """Whether the step has created a watcher at a past revision, for which etcd has sent nothing else."""
        start = request_of(step, self._look_up).create_request.start_revision
        answers = [answer for stream in said.values() for answers in stream.values() for answer in answers]
        return 0 < start <= self.journal.now and len(answers) == 1

    def _close_stream(self, number):
        for stream in self.streams.pop(number, ()):
            stream.watch.close()

    def _count_watched(self, answers):
        """The count of `cancel_reason` includes the test's own barriers."""
        for answer in sum(answers.values(), []):
            kinds = ("cancel_reason", "compact_revision", "canceled", "created", "fragment", "events", "end")
            self.counts.answers["watch: " + next((kind for kind in kinds if kind in answer), "progress")] += 1

    def _look_up(self, name, key):
        if name == "chosen":
            return self.chosen_lease
        return getattr(self.journal if name in ("now", "compacted") else self.journal.last_change(key), name)


def _place(ours, theirs):
    if isinstance(ours, list) and isinstance(theirs, list):
        ours, theirs = dict(enumerate(ours)), dict(enumerate(theirs))
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in sorted(ours.keys() | theirs.keys()):
            if ours.get(name) != theirs.get(name):
                return f"/{name}{_place(ours.get(name), theirs.get(name))}"
    return ""
