"""Finds what goes backwards under one cluster id."""

# These routines return the whole cluster to an earlier state.
REWINDS = ("put_back", "restore", "place_snapshot")


class Counters:
    """The highest values, and the member ids, in one side's last outcome under each cluster id.

    A linearizable read precedes each member's values, so they cannot lag behind another member's earlier ones.
    """

    def __init__(self):
        self.highest = {}
        self.member_ids = {}

    def knows(self, cluster_id):
        return cluster_id in self.highest

    def forget(self, cluster_id):
        self.highest.pop(cluster_id, None)
        self.member_ids.pop(cluster_id, None)

    def record(self, outcome, members):
        """Returns a description of each value that has fallen or changed, by its name."""
        highest = self.highest.get(outcome.cluster_id, {})
        latest = {}
        fallen = {}
        for machine, counters in outcome.counters.items():
            for name, value in counters.items():
                if value < highest.get(name, 0):
                    fallen[name] = f"the {name} falls from {highest[name]} to {value} at {machine}"
                latest[name] = max(value, latest.get(name, 0))
        self.highest[outcome.cluster_id] = latest
        known_ids = self.member_ids.get(outcome.cluster_id, {})
        for machine, member_id in outcome.member_ids.items():
            if known_ids.get(machine, member_id) != member_id:
                fallen[f"id of {machine}"] = f"the id of {machine} changes from {known_ids[machine]} to {member_id}"
        remaining = {machine: member_id for machine, member_id in known_ids.items() if machine in members}
        self.member_ids[outcome.cluster_id] = remaining | outcome.member_ids
        return fallen
