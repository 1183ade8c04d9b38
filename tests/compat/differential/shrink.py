"""Shrinks a failing script until no step and no field can be removed."""


def shrink(steps, fails):
    """`fails(steps)` says whether a script still shows the difference."""
    while True:
        shorter = _with_simpler_steps(_with_fewer_steps(steps, fails), fails)
        if shorter == steps:
            return steps
        steps = shorter


def _with_fewer_steps(steps, fails):
    # The first try is the last step alone, which is often enough.
    size = len(steps) - 1
    while size:
        at = 0
        while at < len(steps):
            fewer = steps[:at] + steps[at + size :]
            if fewer and fails(fewer):
                steps = fewer
            else:
                at += size
        size = min(size, len(steps)) // 2
    return steps


def _with_simpler_steps(steps, fails):
    for at in range(len(steps)):
        tried = 0
        while tried < len(choices := list(_simpler(steps[at]))):
            simpler = steps[:at] + [choices[tried]] + steps[at + 1 :]
            if fails(simpler):
                steps = simpler
            else:
                tried += 1
    return steps


def _simpler(value):
    """Yields every variant of the value with one part removed."""
    if isinstance(value, list):
        for at, part in enumerate(value):
            yield value[:at] + value[at + 1 :]
            yield from (value[:at] + [one] + value[at + 1 :] for one in _simpler(part))
    elif isinstance(value, dict):
        for operation in value.get("success", []) + value.get("failure", []):
            if "request_txn" in operation:
                yield operation["request_txn"]
        for name, part in value.items():
            if name not in ("do", "request", "create_request"):
                yield {other: value[other] for other in value if other != name}
            yield from (value | {name: one} for one in _simpler(part))
