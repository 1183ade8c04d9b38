"""Takes each step on both sides, and compares the outcomes."""

import subprocess
from copy import deepcopy

import differences
import refusals
import routines
from counters import REWINDS, Counters
from layout import Layout
from machine import Failure
from outcome import member_lists, observe
from side import Exited, Side


class Refused(Exception):
    """Quorate has exited with one of the manual's phrases, at a step that it may refuse."""


class Comparison:
    def __init__(self, directory, tools, quorate):
        """Without `quorate`, both sides stay on etcd."""
        self.ours = Side(directory / "ours", tools, quorate)
        self.theirs = Side(directory / "theirs", tools)
        self.our_counters = Counters()
        self.their_counters = Counters()
        self.layout = Layout()
        # Of our side's last outcome: the cluster id, and the number of jumps in the revision.
        self.cluster_id = None
        self.jumps = 0
        # The revision to which Quorate has jumped, by the number of jumps in it.
        self.history_starts = {0: 0}
        # The steps that have begun, and the phrase of each refusal by the step's number.
        self.taken = []
        self.refused = {}
        # The side that is at work, and whose logs explain a failure.
        self.busy = self.ours

    def run(self, steps):
        """Raises Failure. Skips the steps that are impossible, as some are in a shortened sequence."""
        for step in steps:
            if self.layout.allows(step):
                self.taken.append(step)
                if not self._take(step):
                    return

    def _take(self, step):
        """Returns whether the sequence can continue."""
        for side in [self.ours, self.theirs]:
            side.before = self.layout
            side.after = self.layout.after(step)
            side.has_forced = False
        self.layout = self.ours.after
        setups = {name: deepcopy(machine.setup) for name, machine in self.ours.machines.items()}
        try:
            ours = self._perform(self.ours, step, may_refuse=refusals.is_refusable(step, self.ours))
        except Refused as refusal:
            self.refused[len(self.taken)] = str(refusal)
            step = refusals.way_out(step)
            if step is None:
                return False
            for name, setup in setups.items():
                self.ours.machines[name].setup = setup
            ours = self._perform(self.ours, step)
        theirs = self._perform(self.theirs, step)
        their_lists = member_lists(self.theirs)
        self.busy = self.ours
        if self.layout.has_quorum:
            self._check_jump(step, ours)
            self._check_cluster_id(step, ours)
            self._check_counters(step, ours, theirs)
        self._compare_views(ours, theirs)
        _assert_equal("members", member_lists(self.ours, expected=their_lists), their_lists)
        return True

    def _perform(self, side, step, may_refuse=False):
        self.busy = side
        try:
            events = routines.perform(side, step if side.runs_quorate else differences.for_etcd(step, side.before))
            outcome = observe(side)
        except Exited as exited:
            kind = refusals.kind_of(exited.machine) if side.runs_quorate else None
            if kind and may_refuse:
                raise Refused(kind) from None
            reason = "at a step that must work" if not may_refuse else "without a phrase from the manual"
            raise Failure(f"{exited} {reason}: {exited.machine.last_lines(1)}") from None
        except (OSError, subprocess.TimeoutExpired) as error:
            raise Failure(f"no response: {error!r}") from None
        for name, received in (events or {}).items():
            outcome.views[name]["events"] = received
        return outcome

    def _check_jump(self, step, ours):
        revision = max(counters["revision"] for counters in ours.counters.values())
        jumps = revision // differences.JUMP
        if differences.may_jump(self.ours):
            self.history_starts[jumps] = max(revision, self.history_starts.get(jumps, 0))
        elif jumps != self.jumps and not (step["do"] in REWINDS and jumps in self.history_starts):
            raise Failure(f"the revision jumps: to {revision}")
        self.jumps = jumps

    def _check_cluster_id(self, step, ours):
        may_change = step["do"] == "put_back" or differences.may_change_ids(step, self.ours)
        if self.cluster_id not in (None, ours.cluster_id) and not may_change:
            raise Failure(f"the cluster id changes: from {self.cluster_id} to {ours.cluster_id}")
        self.cluster_id = ours.cluster_id

    def _check_counters(self, step, ours, theirs):
        # Whether etcd's term and index fall in a rewind depends on its elections, so all values may fall.
        if step["do"] in REWINDS and self.their_counters.knows(theirs.cluster_id):
            self.our_counters.forget(ours.cluster_id)
            self.their_counters.forget(theirs.cluster_id)
        fallen = self.our_counters.record(ours, self.layout.members)
        also_on_etcd = self.their_counters.record(theirs, self.layout.members)
        descriptions = [description for name, description in fallen.items() if name not in also_on_etcd]
        if descriptions:
            raise Failure(f"goes backwards under one cluster id: {'; '.join(descriptions)}")

    def _compare_views(self, ours, theirs):
        for name, view in ours.views.items():
            if view.get("keys at the current revision") == "compacted":
                raise Failure(f"the current revision is not readable: {name} at {view['revision']}")
            history_start = self.history_starts[view.get("revision", 0) // differences.JUMP]
            differences.drop_history_before_jump(view, theirs.views[name], history_start)
        _assert_equal("data", differences.without_jumps(ours.views), theirs.views)


def _assert_equal(what, ours, theirs):
    found = list(_differences(ours, theirs, ""))
    if found:
        raise Failure("\n    ".join([f"different {what}:", *found[:8]]))


def _differences(ours, theirs, path):
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in ours | theirs:
            yield from _differences(ours.get(name), theirs.get(name), f"{path}/{name}")
    elif ours != theirs:
        yield f"{path}: {ours}, but etcd has {theirs}"
