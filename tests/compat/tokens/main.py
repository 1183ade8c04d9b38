"""Runs each scenario on a new etcd and a new Quorate, and writes the verdicts to the file `results`.

A case is a scenario, a method, a client, and whether the stream is opened `before` the scenario's change, or `after` it
with the token from before. Quorate passes if its outcome is etcd's or the one in differences.py, and if the client is
served in the end exactly when its user still has the permission.
"""

import contextlib
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable, NamedTuple

from clients import SERVED, Etcdctl, RawClient
from differences import LOGIN_FAILED, LOGIN_THROTTLED, expected_outcome
from server import PASSWORD, Server
from wire import METHODS, GrpcCall, JsonCall

SHORT_TTL_S = 5


class Scenario(NamedTuple):
    change: Callable[[Server], object]
    keeps_permission: bool = True
    starts_enabled: bool = True
    token_ttl_s: int = 600


def set_password(server, password):
    server.as_root("auth/user/changepw", name="app", password=password)
    server.password = password


def restart(server):
    server.kill()
    server.start()


SCENARIOS = {
    "nothing": Scenario(lambda server: None),
    # Using a token extends it, so its expiry cannot be polled for.
    "token-expired": Scenario(lambda server: time.sleep(2 * SHORT_TTL_S + 2), token_ttl_s=SHORT_TTL_S),
    "same-password": Scenario(lambda server: set_password(server, PASSWORD)),
    "new-password": Scenario(lambda server: set_password(server, "second")),
    "user-deleted": Scenario(lambda server: server.as_root("auth/user/delete", name="app"), keeps_permission=False),
    "role-revoked": Scenario(lambda server: server.as_root("auth/user/revoke", name="app", role="app"), False),
    "other-user-added": Scenario(lambda server: server.as_root("auth/user/add", name="other", password="other")),
    "auth-enabled": Scenario(lambda server: server.as_root("auth/enable"), starts_enabled=False),
    "auth-disabled": Scenario(lambda server: server.as_root("auth/disable")),
    "node-restarted": Scenario(restart),
}


def outcomes(server, scenario, etcdctl):
    """The outcome of each (method, client, opened)."""
    with contextlib.ExitStack() as stack:
        stack.callback(server.kill)
        server.start()
        server.add_users()
        if scenario.starts_enabled:
            server.as_root("auth/enable")
        clients = {}

        def add(case, client):
            clients[case] = stack.enter_context(contextlib.closing(client))
            return client

        for method in METHODS:
            add((method, "etcdctl", "before"), Etcdctl(server, method, etcdctl)).start()
            for name, call_type in [("grpc", GrpcCall), ("json", JsonCall)]:
                add((method, name, "after"), RawClient(server, method, call_type)).authenticate()
                # etcd's gateway reads the whole request before it responds.
                if (method, name) != ("LeaseKeepAlive", "json"):
                    add((method, name, "before"), RawClient(server, method, call_type)).start()
        scenario.change(server)
        for client in clients.values():
            client.trigger()
        with ThreadPoolExecutor(len(clients)) as pool:
            return dict(zip(clients, pool.map(lambda client: client.outcome(), clients.values())))


def error_of(name, case, ours, theirs):
    listed = expected_outcome(name, *case)
    # After a crash, etcd recreates the tokens of the log entries that it replays.
    if listed == theirs and name != "node-restarted":
        return "differences.py lists what etcd does too"
    if ours != (listed or theirs) and (ours, listed or theirs) != (LOGIN_THROTTLED, LOGIN_FAILED):
        return f"expected {listed or theirs!r}"
    # etcdctl does not know the new password.
    may_be_served = SCENARIOS[name].keeps_permission and (name, case[1]) != ("new-password", "etcdctl")
    if ours.endswith(SERVED) != may_be_served:
        return "it must be served in the end" if may_be_served else "it must not be served"
    return None


def main(binary, etcd_folder, *names):
    if unknown := set(names) - set(SCENARIOS):
        sys.exit(f"unknown scenario {' '.join(unknown)}; choose from {' '.join(SCENARIOS)}")
    with open("results", "w") as results:
        for name in names or SCENARIOS:
            scenario, found = SCENARIOS[name], []
            for system, path in [("quorate", binary), ("etcd", f"{etcd_folder}/etcd")]:
                server = Server(path, f"{system}-{name}", scenario.token_ttl_s)
                found.append(outcomes(server, scenario, f"{etcd_folder}/etcdctl"))
            for case, ours in found[0].items():
                title, theirs = f"{name}: {case[0]}, {case[1]}, opened {case[2]}", found[1][case]
                error = error_of(name, case, ours, theirs)
                print("failed" if error else "passed", title, file=results)
                if error or os.environ.get("VERBOSE"):
                    print(f"{title}: {error or 'passed'}\n    Quorate: {ours}\n    etcd:    {theirs}")


if __name__ == "__main__":
    main(*sys.argv[1:])
