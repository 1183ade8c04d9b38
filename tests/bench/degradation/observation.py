"""What clients and an operator saw in one trial, and the figures derived from it.

All times are seconds since the onset of the condition.
"""

import math
import statistics
from dataclasses import dataclass, field

# A system serves if it acknowledges a write in each of the last two periods of this length.
SERVING_PERIOD_S = 10
# How long a report may lag behind the onset or the kill. Quorate takes up to 10 s to report a hung disk.
GRACE_S = 12
# How far from a report the writes count as evidence against it. Longer than the timeout of a write.
MARGIN_S = 6
# A write that takes this much longer than its client's median may have waited for an election.
STALL_S = 1


@dataclass
class Call:
    start_s: float
    end_s: float

    @property
    def duration_s(self):
        return self.end_s - self.start_s


@dataclass
class Write(Call):
    role: str
    error: str | None


@dataclass
class Status(Call):
    """A run of `quorate status`."""

    # None if the command failed without a verdict.
    verdict: str | None
    reason: str
    # Lists of roles.
    safe_to_stop: list = field(default_factory=list)
    advised_to_remove: list = field(default_factory=list)


@dataclass
class EndpointHealth(Call):
    """A run of `etcdctl endpoint health`."""

    # The roles whose endpoints passed.
    passed: list


@dataclass
class Kill:
    at_s: float
    role: str


@dataclass
class Observation:
    # The node's name for each role.
    names: dict
    end_s: float
    kill: Kill | None
    # None if no node reported its term at the end.
    elections: int | None
    writes: list
    statuses: list
    endpoint_healths: list

    @property
    def last_fault_s(self):
        return self.kill.at_s if self.kill else 0

    def is_killed(self, role):
        return self.kill is not None and self.kill.role == role

    def settled(self, calls):
        """The calls that began when the system had had time to notice all faults."""
        return [call for call in calls if call.start_s >= self.last_fault_s + GRACE_S]

    def serves(self):
        """The writes in flight at the end count too: with the slowest disks, only a few finish in a period."""
        middle_s = self.end_s - SERVING_PERIOD_S
        return self._acknowledges(middle_s - SERVING_PERIOD_S, middle_s) and self._acknowledges(middle_s, math.inf)

    def is_stalled_around(self, call):
        """Whether no write succeeded for so long that the call must report it."""
        from_s = call.start_s - GRACE_S
        to_s = call.end_s + MARGIN_S
        return from_s >= 0 and to_s <= self.end_s and not self._acknowledges(from_s, to_s)

    def is_steady_around(self, call):
        """Whether all writes of some client succeeded without a stall, before, during and after the call."""
        from_s = call.start_s - MARGIN_S
        to_s = call.end_s + MARGIN_S
        if from_s < self.last_fault_s or to_s > self.end_s:
            return False
        nearby = [write for write in self.writes if write.end_s >= from_s and write.start_s <= to_s]
        return any(are_steady([write for write in nearby if write.role == role]) for role in self.names)

    def success_share(self):
        """Weights each write by the time until its client's next one, as if writes arrived at a constant rate.

        A plain count would hide an outage: a client sends one write per timeout then, and dozens otherwise.
        """
        total_s = 0
        successful_s = 0
        for role in self.names:
            writes = [write for write in self._measured_writes() if write.role == role]
            next_starts_s = [write.start_s for write in writes[1:]] + [self.end_s]
            for write, next_start_s in zip(writes, next_starts_s):
                total_s += next_start_s - write.start_s
                if not write.error:
                    successful_s += next_start_s - write.start_s
        return successful_s / total_s

    def median_latency_s(self):
        """Of the successful writes; None without any."""
        latencies_s = [write.duration_s for write in self._measured_writes() if not write.error]
        return statistics.median(latencies_s) if latencies_s else None

    def recovery_s(self):
        """From the kill to the first acknowledgement of a write that was sent after it; None without any."""
        times_s = [write.end_s - self.kill.at_s for write in self._measured_writes() if not write.error]
        return min(times_s, default=None)

    def _measured_writes(self):
        writes = [write for write in self.writes if self.last_fault_s <= write.start_s < self.end_s]
        return [write for write in writes if not self.is_killed(write.role)]

    def _acknowledges(self, from_s, to_s):
        return any(not write.error and from_s <= write.end_s <= to_s for write in self.writes)


def are_steady(writes):
    if not writes or any(write.error for write in writes):
        return False
    latencies_s = [write.duration_s for write in writes]
    return max(latencies_s) <= statistics.median(latencies_s) + STALL_S
