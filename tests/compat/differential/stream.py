"""A watch stream to one server. Tracks the pending responses, so that a step can wait for exactly those."""

import collections
import dataclasses
import queue

from journal import revision_of
from script import rpc

# Always rejected, and in order. Its response shows that an earlier request, which may have no response, was handled.
BARRIER = rpc.WatchRequest(create_request={"key": b"b", "range_end": b"a"})
PATIENCE_S = 10


@dataclasses.dataclass
class Watcher:
    create: rpc.WatchCreateRequest
    next: int


class Stream:
    def __init__(self, client, journal):
        self.client, self.journal, self.watch = client, journal, client.watch()
        self.watchers, self.creating = {}, collections.deque()
        self.can_send, self.has_ended, self.awaits_progress = client.is_duplex, False, False

    def send(self, request, step):
        self.watch.send(self.client.encode(request, step))
        if request.HasField("create_request"):
            self.creating.append(request.create_request)
            return
        if request.HasField("progress_request") and self.watchers:
            self.awaits_progress = all(one.create.start_revision <= self.journal.now for one in self.watchers.values())
        self.flush()

    def flush(self):
        if self.can_send:
            self.send(BARRIER, {})

    def half_close(self):
        self.can_send = False
        self.watch.half_close()

    def answers(self):
        """The pending responses and any others received, by watcher: watchers are unordered."""
        answers = collections.defaultdict(list)
        while self._is_something_due() or not self.watch.inbox.empty():
            try:
                answer = self.watch.inbox.get(timeout=PATIENCE_S)
            except queue.Empty:
                # Include the client's name, so that the results differ even if both servers are silent.
                return answers | {"silence": [{"of": repr(self.client)}]}
            answers[self._note(answer)].append(answer)
        for watcher in self.watchers.values():
            watcher.next = max(watcher.next, self.journal.now + 1)
        return answers

    def _is_something_due(self):
        behind = (
            one.next < self.journal.compacted or self.journal.has_events(one.create, one.next)
            for one in self.watchers.values()
        )
        return not self.has_ended and (self.creating or self.awaits_progress or any(behind))

    def _note(self, answer):
        """Updates the state, and returns the subject of the response."""
        watch_id = int(answer.get("watch_id", 0))
        if "end" in answer:
            self.has_ended = True
            return "end"
        if "created" in answer and self.creating:
            create = self.creating.popleft()
            if "canceled" in answer:
                return "refusals"
            self.watchers[watch_id] = Watcher(create, create.start_revision or self.journal.now + 1)
        elif "canceled" in answer:
            if self.watchers.pop(watch_id, None) and "compact_revision" in answer and self.can_send:
                # Until the client cancels it, etcd keeps such a watcher and sends no progress on the stream.
                self.send(rpc.WatchRequest(cancel_request={"watch_id": watch_id}), {})
        elif watch_id == -1:
            self.awaits_progress = False
            return "progress"
        elif "events" in answer and "fragment" not in answer and watch_id in self.watchers:
            self.watchers[watch_id].next = revision_of(answer["events"][-1]) + 1
        return f"watcher {watch_id}"
