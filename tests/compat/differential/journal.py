"""etcd's history, from a separate watch. Determines what to wait for, never what is correct."""

import base64
import contextlib
import queue
from typing import NamedTuple

from protocols import TIMEOUT_S, Grpc
from script import in_span, rpc


class Change(NamedTuple):
    key: bytes
    modified: int
    created: int
    removed_by_filter: int


class Journal:
    def __init__(self, address):
        self.client = Grpc(address)
        self.now, self.compacted, self.changes = 1, 0, []
        self.watch = self._watch(key=b"\0", range_end=b"\0")

    def advance(self, revision):
        while self.now < revision:
            for event in self.watch.inbox.get(timeout=TIMEOUT_S)["events"]:
                kv, is_delete = event["kv"], "type" in event
                self.now = revision_of(event)
                created = int(kv.get("create_revision", 0))
                self.changes.append(Change(base64.b64decode(kv["key"]), self.now, created, int(is_delete)))

    def last_change(self, key):
        return next((change for change in reversed(self.changes) if change.key == key), Change(key, 0, 0, 0))

    def has_events(self, create, since):
        """Whether a watcher with this create request has events at this revision or later."""
        for change in reversed(self.changes):
            if change.modified < since:
                break
            if in_span(create, change.key) and change.removed_by_filter not in create.filters:
                return True
        return False

    def wait_for_old_watchers(self):
        """etcd serves all unsynced watchers together, every 100 ms. Until then it sends them no progress."""
        with contextlib.closing(self._watch(key=b"unused", start_revision=self.now)) as probe:
            for _ in range(TIMEOUT_S * 100):
                probe.send(rpc.WatchRequest(progress_request={}).SerializeToString())
                with contextlib.suppress(queue.Empty):
                    probe.inbox.get(timeout=0.01)
                    return
        raise SystemExit("FAILED: etcd does not serve a watcher that begins in the past")

    def close(self):
        self.watch.close()
        self.client.close()

    def _watch(self, **create):
        watch = self.client.watch()
        watch.send(rpc.WatchRequest(create_request=create).SerializeToString())
        watch.inbox.get(timeout=TIMEOUT_S)
        return watch


def revision_of(event):
    return int(event["kv"]["mod_revision"])
