"""Takes each step on both sides, and compares the outcomes."""

import collections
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
        # The last outcomes with a quorum.
        self.our_last = None
        self.their_last = None
        # The revisions to which Quorate has jumped, by the number of jumps that they contain.
        self.jumps = collections.defaultdict(int)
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
        # etcd has yet to make the copy that the way out reuses.
        theirs = self._perform(self.theirs, {name: value for name, value in step.items() if name != "is_copied"})
        their_lists = member_lists(self.theirs)
        self.busy = self.ours
        if self.layout.has_quorum:
            self._check_progress(step, ours, theirs)
        self._compare_views(ours, theirs)
        _assert_equal("members", member_lists(self.ours, expected=their_lists), their_lists)
        return True

    def _perform(self, side, step, may_refuse=False):
        self.busy = side
        try:
            events = routines.perform(side, step if side.runs_quorate else differences.for_etcd(step))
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

    def _check_progress(self, step, ours, theirs):
        is_new_cluster = differences.may_jump_and_change_ids(step, self.ours.has_forced)
        is_rewind = step["do"] in REWINDS
        jumps, revision = _jumps(ours)
        if self.our_last and not is_new_cluster and not is_rewind:
            if ours.cluster_id != self.our_last.cluster_id and theirs.cluster_id == self.their_last.cluster_id:
                raise Failure(f"the cluster id changes: from {self.our_last.cluster_id} to {ours.cluster_id}")
            if jumps > _jumps(self.our_last)[0]:
                raise Failure(f"the revision jumps: to {revision}")
        if is_new_cluster:
            self.jumps[jumps] = max(self.jumps[jumps], revision) if jumps else 0
        # Whether etcd's term and index fall in a rewind depends on its elections, so all values may fall.
        if is_rewind and self.their_counters.knows(theirs.cluster_id):
            self.our_counters.forget(ours.cluster_id)
            self.their_counters.forget(theirs.cluster_id)
        fallen = self.our_counters.record(ours, self.layout.members)
        also_on_etcd = self.their_counters.record(theirs, self.layout.members)
        descriptions = [description for name, description in fallen.items() if name not in also_on_etcd]
        if descriptions:
            raise Failure(f"goes backwards under one cluster id: {'; '.join(descriptions)}")
        self.our_last = ours
        self.their_last = theirs

    def _compare_views(self, ours, theirs):
        for name, view in ours.views.items():
            if view.get("keys at the current revision") == "compacted":
                raise Failure(f"the current revision is not readable: {name} at {view['revision']}")
            history_start = self.jumps[view.get("revision", 0) // differences.JUMP]
            differences.drop_history_before_jump(view, theirs.views[name], history_start)
        _assert_equal("data", differences.without_jumps(ours.views), theirs.views)


def _jumps(outcome):
    revision = max(counters["revision"] for counters in outcome.counters.values())
    return revision // differences.JUMP, revision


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
