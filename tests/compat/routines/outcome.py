"""What clients can observe after a step."""

from dataclasses import dataclass, field

from harness.nodes import until
from machine import Failure, Rejected
from workload import ALL_KEYS, Client, readable

# The history is sampled at these distances from the current revision.
PAST = [1, 4, 12]


@dataclass
class Outcome:
    # By machine, what must be equal on both sides.
    views: dict = field(default_factory=dict)
    # By machine, the numbers that differ between the sides, but must not fall.
    counters: dict = field(default_factory=dict)
    member_ids: dict = field(default_factory=dict)
    cluster_id: str = None


def observe(side):
    """Waits until every running member serves, if they are a quorum. The first response counts."""
    layout = side.after
    outcome = Outcome()
    voters = side.each(layout.voters - layout.stopped)
    if not layout.has_quorum:
        outcome.views = {voter.name: {"serves": _serves(voter)} for voter in voters}
    else:
        headers = {voter.name: _observe_voter(side, voter, outcome) for voter in voters}
        revision = int(headers[voters[0].name]["revision"])
        for learner in side.each(layout.learners - layout.stopped):
            headers[learner.name] = _observe_learner(side, learner, revision, outcome)
        cluster_ids = {name: header["cluster_id"] for name, header in headers.items()}
        if len(set(cluster_ids.values())) > 1:
            raise Failure(f"the members are in several clusters: {cluster_ids}")
        outcome.cluster_id = cluster_ids[voters[0].name]
        outcome.member_ids = {name: header["member_id"] for name, header in headers.items()}
    side.check_processes()
    return outcome


def member_lists(side, expected=None):
    """By machine. Members announce their names and URLs after they start, so this waits for an `expected` result."""
    layout = side.after
    voters = side.each(layout.voters - layout.stopped) if layout.has_quorum else []

    def read():
        return {voter.name: _member_list(side, voter) for voter in voters}

    try:
        until("the member lists", lambda: expected is None or read() == expected, within_s=10)
    except TimeoutError:
        pass  # The caller reports the difference.
    return read()


def _member_list(side, voter):
    listed = Client(side, voter).call("cluster/member/list", linearizable=True)["members"]
    entries = [
        {
            "name": member.get("name"),
            "peer URLs": [side.alias(url) for url in member["peerURLs"]],
            "client URLs": [side.alias(url) for url in member.get("clientURLs", [])],
            "is learner": member.get("isLearner", False),
        }
        for member in listed
    ]
    return sorted(entries, key=lambda entry: entry["peer URLs"])


def _serves(voter):
    try:
        return bool(voter.call("kv/range", timeout_s=0.5, **ALL_KEYS))
    except OSError:
        return False


def _observe_voter(side, voter, outcome):
    client = Client(side, voter)
    response = client.call("kv/range", **ALL_KEYS)
    header = response["header"]
    revision = int(header["revision"])
    leases = [lease["ID"] for lease in client.call("lease/leases").get("leases", [])]
    outcome.views[voter.name] = {
        "revision": revision,
        "keys": _keys(response),
        "keys at the current revision": _keys_at(side, voter, revision),
        "past": {distance: _keys_at(side, voter, revision - distance) for distance in PAST},
        "leases": {lease: _lease(client, lease) for lease in leases},
        "roles": sorted(client.call("auth/role/list").get("roles", [])),
    }
    status = client.call("maintenance/status")
    outcome.counters[voter.name] = {
        "revision": revision,
        "term in the header": int(status["header"]["raft_term"]),
        "term": int(status["raftTerm"]),
        "index": int(status["raftIndex"]),
        "applied index": int(status["raftAppliedIndex"]),
        "auth revision": int(client.call("auth/status").get("authRevision", 0)),
    }
    return header


def _observe_learner(side, learner, revision, outcome):
    def caught_up():
        response = learner.call("kv/range", serializable=True, **ALL_KEYS)
        return int(response["header"]["revision"]) >= revision and response

    response = side.wait(f"the learner {learner.name} reaches revision {revision}", caught_up)
    outcome.views[learner.name] = {"revision": int(response["header"]["revision"]), "keys": _keys(response)}
    return response["header"]


def _keys(response):
    return {kv["key"]: kv for kv in map(readable, response.get("kvs", []))}


def _keys_at(side, voter, revision):
    def attempt():
        try:
            return {"keys": _keys(voter.call("kv/range", revision=revision, **ALL_KEYS))}
        except Rejected as error:
            if "has been compacted" in str(error):
                return "compacted"
            raise

    return side.wait(f"a read at revision {revision}", attempt) if revision > 0 else None


def _lease(client, lease):
    response = client.call("lease/timetolive", ID=lease, keys=True)
    return {"granted": response.get("grantedTTL"), "keys": sorted(response.get("keys", []))}
