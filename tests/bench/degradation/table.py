"""The matrix as a Markdown table, with one line for each row and system."""

from rows import ROLES

HEAD = (
    "| condition | system | serves | successful writes | median latency, ms | first write after the kill, s "
    "| elections | `quorate status` | `endpoint health`: leader / affected follower / other follower |\n"
    "|---|---|---|--:|--:|--:|--:|---|---|"
)
# The observation's cells of a trial that did not finish.
NO_RESULT = ["?"] * 7


def line(condition, system, observation, has_failed):
    system += " **FAILED**" if has_failed else ""
    return "| " + " | ".join([condition, system, *(cells(observation) if observation else NO_RESULT)]) + " |"


def cells(observation):
    median_s = observation.median_latency_s()
    return [
        "yes" if observation.serves() else "no",
        f"{100 * observation.success_share():.0f} %",
        "-" if median_s is None else f"{1000 * median_s:,.0f}",
        recovery(observation),
        "?" if observation.elections is None else str(observation.elections),
        verdicts(observation),
        " / ".join(endpoint_health(observation, role) for role in ROLES),
    ]


def recovery(observation):
    if not observation.kill:
        return "-"
    recovery_s = observation.recovery_s()
    if recovery_s is None:
        return f"none in {observation.end_s - observation.kill.at_s:.0f}"
    return f"{recovery_s:.1f}"


def verdicts(observation):
    """Each verdict once, in the order of appearance."""
    seen = dict.fromkeys(status.verdict or "error" for status in observation.settled(observation.statuses))
    return ", ".join(seen).replace("at-risk", "at risk") or "-"


def endpoint_health(observation, role):
    if observation.is_killed(role):
        return "killed"
    passes = [role in health.passed for health in observation.settled(observation.endpoint_healths)]
    if not any(passes):
        return "fails"
    return "passes" if all(passes) else "varies"
