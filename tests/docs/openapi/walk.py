"""Calls the operations that succeed only in a certain order, and checks them. Takes a waiting node's address."""

import itertools
import os
import sys
import time

import schemathesis
from schemathesis.specs.openapi import checks

import hooks

API = schemathesis.openapi.from_path("strict.json")
CHECKS = [
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
    hooks.problem_is_described,
    hooks.lines_are_described,
]


def call(name, status=200, **parts):
    """Retries while a membership change is in progress."""
    deadline = time.monotonic() + 60
    while True:
        case = API.find_operation_by_id(name).Case(**parts)
        response = case.call_and_validate(base_url=os.environ["API"], checks=CHECKS, timeout=60)
        if response.status_code == status:
            return response
        assert response.status_code in (409, 503) and time.monotonic() < deadline, f"{name}: {response.status_code} {response.text}"
        time.sleep(0.2)


def keys_and_leases():
    lease = {"id": call("grantLease", body={"ttl": 600}).json()["id"]}
    key, once = {"key": "walk/a"}, {"Idempotency-Key": "walk"}
    write = dict(path_parameters=key, query={"lease": lease["id"]}, headers=once, media_type="application/json")
    first = call("putKey", body=1, **write).json()["revision"]
    call("putKey", body=1, **write)
    call("putKey", 422, body=2, **write)
    call("putKey", path_parameters={"key": "walk/b/c"}, body=b"\xff", media_type="application/octet-stream")
    call("getKey", path_parameters={"key": "walk/b/c"})
    call("getKey", 304, path_parameters=key, headers={"If-None-Match": "*"})
    call("deleteKey", 412, path_parameters=key, headers={"If-None-Match": "*"})
    call("listKeys", query={"prefix": "walk/", "delimiter": "/", "limit": "all"})
    for name in "getLease", "renewLease", "revokeLease":
        call(name, path_parameters=lease)
    call("getHistory", path_parameters=key)
    call("listWriters", query=key)
    for accept in hooks.LINES, "text/event-stream":
        call("watch", query={"from_revision": first, "prev": "true"}, headers={"Accept": accept})


def lock():
    name = {"name": "walk"}
    token = call("acquireLock", path_parameters=name, body={"holder": "walk"}).json()["token"]
    call("acquireLock", 409, path_parameters=name, body={"wait": 0})
    call("getLock", path_parameters=name)
    call("releaseLock", path_parameters=name, query={"token": token})


def members(address):
    n2 = {"name": "n2"}
    os.environ["OWN_PEER"] = address
    call("addMember", body={**n2, "peer_addrs": [address], "learner": True})
    call("promoteMember", path_parameters=n2)
    call("getBackup")
    for leader in "n2", "n1":
        call("transferLeadership", body={"to": leader})
        call("getHealth")
        call("listMembers")
    call("removeMember", path_parameters=n2)


def users():
    walker, role = {"name": "walker"}, {"name": "walkers"}
    call("addUser", 201, body=walker)
    call("addRole", 201, body=role)
    call("grantPermission", 204, path_parameters=role, query={"prefix": "walk/"}, body={"access": "read"})
    call("grantRole", 204, path_parameters={**walker, "role": "walkers"})
    call("getUser", path_parameters=walker)
    call("getRole", path_parameters=role)
    call("setPassword", 204, path_parameters=walker, body={"password": "walk"})
    call("endTokens", 204, path_parameters=walker)
    call("addUser", 201, body={"name": "root", "password": "walk"})
    call("grantRole", 204, path_parameters={"name": "root", "role": "root"})
    call("setAuth", body={"enabled": True})
    call("listUsers", 401)
    call("logIn", 401, body={"name": "root", "password": "run"})
    for name, status in ("walker", 403), ("root", 200):
        login = {"Authorization": "Bearer " + call("logIn", body={"name": name, "password": "walk"}).json()["token"]}
        call("getOwnUser", headers=login)
        call("setAuth", status, body={"enabled": False}, headers=login)
    call("revokeRole", 204, path_parameters={**walker, "role": "walkers"})
    call("revokePermission", 204, path_parameters=role, query={"prefix": "walk/"})
    call("deleteRole", 204, path_parameters=role)
    call("deleteUser", 204, path_parameters=walker)


# The walk's conditions are intentional: keep them all.
hooks.TURNS = itertools.repeat(False)
keys_and_leases()
lock()
users()
members(sys.argv[1])
