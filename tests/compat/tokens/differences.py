"""Where Quorate differs from etcd 3.5 on purpose."""

INVALID_TOKEN = "UNAUTHENTICATED (invalid auth token)"
DENIED = "PERMISSION_DENIED (permission denied)"
RESUMES = "with a new token served"
# What a client gets from the scenario's change on, if the method reports errors as a status.
STATUSES = {
    "token-expired": f"{INVALID_TOKEN}, {RESUMES}",
    "same-password": f"{INVALID_TOKEN}, {RESUMES}",
    "new-password": f"{INVALID_TOKEN}, {RESUMES}",
    "user-deleted": f"{INVALID_TOKEN}, no new token",
    "role-revoked": f"{DENIED}, with a new token {DENIED}",
    "auth-enabled": f"INVALID_ARGUMENT (user name is empty), {RESUMES}",
}
# etcd never authorizes a running watcher again, so it sends events to a user that was deleted.
RUNNING_WATCHES = {
    "same-password": f"UNAVAILABLE (invalid auth token), rejected (invalid auth token), {RESUMES}",
    "new-password": f"UNAVAILABLE (invalid auth token), rejected (invalid auth token), {RESUMES}",
    "user-deleted": "UNAVAILABLE (invalid auth token), rejected (invalid auth token), no new token",
    "role-revoked": "canceled (permission denied), with a new token rejected (permission denied)",
    "auth-enabled": f"UNAVAILABLE (user name is empty), rejected (user name is empty), {RESUMES}",
}
# The same for the Go client, in the scenarios in which it cannot resume.
GO_ERRORS = {
    "new-password": "authentication failed, invalid user ID or password",
    "user-deleted": "authentication failed, invalid user ID or password",
    "role-revoked": "permission denied",
}
# All clients have one address, so a login that would fail may hit Quorate's limit on failed logins. etcdctl does not retry it.
LOGIN_FAILED = f"exits ({GO_ERRORS['user-deleted']})"
LOGIN_THROTTLED = "exits (too many logins from this address have failed or are in flight)"


def expected_outcome(scenario, method, client, opened):
    """Quorate's outcome; `None` if it must be etcd's."""
    if client == "etcdctl":
        if scenario not in GO_ERRORS:
            return None
        # The Go client's Election.Observe drops the error of its watch.
        return {"Watch": f"exits ({GO_ERRORS[scenario]})", "Observe": "exits without a reason"}.get(method)
    if scenario == "node-restarted":
        # Tokens are signed, so they survive a restart.
        return "disconnected, served" if opened == "before" else "served"
    if (scenario, opened) == ("token-expired", "before"):
        # A call keeps the user with which it began. In etcd only a watcher does.
        return "served" if method in ("LeaseKeepAlive", "Lock") else None
    if method == "Watch":
        return RUNNING_WATCHES.get(scenario) if opened == "before" else None
    # etcd gives the errors of Lock the code UNKNOWN. Its Observe ends without an error, or continues like a watcher.
    return STATUSES.get(scenario) if method in ("Observe", "Lock") else None
