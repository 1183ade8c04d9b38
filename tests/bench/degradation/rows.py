"""The rows of the matrix: a condition that persists, with or without a kill of the leader."""

from dataclasses import dataclass

# A node keeps the role that it had at the onset of the condition.
LEADER = "leader"
FOLLOWER = "affected follower"
OTHER_FOLLOWER = "other follower"
FOLLOWERS = (FOLLOWER, OTHER_FOLLOWER)
ROLES = (LEADER, *FOLLOWERS)


@dataclass(frozen=True)
class Row:
    name: str
    condition: str
    kills_leader: bool = False
    # The roles whose syncs take `sync_ms` longer.
    slow_disks: tuple = ()
    sync_ms: int = 0
    # The roles whose syncs never return.
    hung_disks: tuple = ()
    round_trip_ms: int = 0
    # Packets are dropped for each (sender, receiver).
    cuts: tuple = ()
    starves_leader: bool = False

    @property
    def title(self):
        return f"{self.condition}; leader killed" if self.kills_leader else self.condition


def slow_syncs(sync_ms, where, kills_leader=False):
    roles, description = {
        "leader": ((LEADER,), "the leader"),
        "follower": ((FOLLOWER,), "one follower"),
        "followers": (FOLLOWERS, "both followers"),
        "all": (ROLES, "all nodes"),
    }[where]
    name = f"sync-{sync_ms}-{where}" + ("-kill" if kills_leader else "")
    return Row(name, f"syncs of {sync_ms:,} ms on {description}", kills_leader, slow_disks=roles, sync_ms=sync_ms)


def slow_links(round_trip_ms, kills_leader=False):
    name = f"rtt-{round_trip_ms}" + ("-kill" if kills_leader else "")
    return Row(name, f"round trips of {round_trip_ms} ms", kills_leader, round_trip_ms=round_trip_ms)


ROWS = [
    slow_syncs(100, "followers", kills_leader=True),
    slow_syncs(250, "leader"),
    slow_syncs(500, "follower", kills_leader=True),
    slow_syncs(500, "all"),
    slow_syncs(1500, "leader"),
    slow_syncs(1500, "followers", kills_leader=True),
    slow_syncs(1500, "all", kills_leader=True),
    Row("hung-leader", "hung disk on the leader", hung_disks=(LEADER,)),
    Row("hung-follower", "hung disk on one follower", hung_disks=(FOLLOWER,)),
    Row("hung-followers", "hung disks on both followers", hung_disks=FOLLOWERS),
    slow_links(200, kills_leader=True),
    slow_links(600),
    slow_links(600, kills_leader=True),
    Row("one-way", "leader receives nothing from its peers", cuts=((FOLLOWER, LEADER), (OTHER_FOLLOWER, LEADER))),
    Row("partial", "no link between the leader and one follower", cuts=((LEADER, FOLLOWER), (FOLLOWER, LEADER))),
    Row("starved", "leader runs for 50 ms in every 500 ms", starves_leader=True),
]
