"""The rules that fail a run. README.md states them."""

from rows import ROLES


def problems(row, quorate, etcd):
    """Takes the observations of one row; that of etcd may be None. Yields a message for each violation."""
    yield from summarise(false_verdicts(row, quorate))
    if not quorate.settled(quorate.statuses):
        yield "`status` was too slow to be checked"
    if etcd:
        if etcd.serves() and not quorate.serves():
            yield "etcd serves, and Quorate does not"
        yield from summarise(false_passes(row, quorate, etcd))


def false_verdicts(row, quorate):
    """Yields each false claim of `quorate status`, with its time and the report's reason."""
    for status in quorate.statuses:
        for claim in false_claims(row, quorate, status):
            yield f"`status` {claim}", f"at {status.start_s:.0f} s: {status.reason}"


def false_claims(row, quorate, status):
    if status.verdict is None:
        yield "fails without a verdict"
    if status.verdict == "healthy" and quorate.is_stalled_around(status):
        yield "says healthy while no write succeeds"
    if status.verdict == "down" and quorate.is_steady_around(status):
        yield "says down while writes succeed"
    if quorate.settled([status]):
        for role in status.safe_to_stop:
            if not has_quorum_without(role, row, quorate):
                yield f"calls {describe(role, quorate)} safe to stop, although no quorum would remain"
    for role in status.advised_to_remove:
        if not quorate.is_killed(role) or status.end_s < quorate.kill.at_s:
            yield f"advises removing {describe(role, quorate)}, which is running"


def has_quorum_without(stopped, row, observation):
    """In a cluster of three, both other members must work and reach each other."""
    first, second = [role for role in ROLES if role != stopped]
    if any(observation.is_killed(role) or role in row.hung_disks for role in (first, second)):
        return False
    return (first, second) not in row.cuts and (second, first) not in row.cuts


def false_passes(row, quorate, etcd):
    """Yields each endpoint that passes `etcdctl endpoint health` but must fail as it does on etcd, with the time."""
    on_etcd = etcd.settled(etcd.endpoint_healths)
    for role in ROLES:
        if etcd.is_killed(role) or any(role in health.passed for health in on_etcd):
            continue
        for health in quorate.settled(quorate.endpoint_healths):
            if role in health.passed and (role in row.hung_disks or quorate.is_stalled_around(health)):
                claim = f"`endpoint health` passes for {describe(role, quorate)}, and fails on etcd"
                yield claim, f"at {health.start_s:.0f} s"


def summarise(violations):
    """Yields one message for all occurrences of a claim."""
    occurrences = {}
    for claim, occurrence in violations:
        occurrences.setdefault(claim, []).append(occurrence)
    for claim, found in occurrences.items():
        yield f"{claim} ({found[0]})" if len(found) == 1 else f"{claim} ({len(found)} times, first {found[0]})"


def describe(role, observation):
    return f"the {role} {observation.names[role]}"
