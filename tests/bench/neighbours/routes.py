"""The server's gRPC methods and REST routes, read from its source."""

import re
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[3] / "server/store/src"

# Regular expressions for the routes that no case needs to use, with the reasons.
EXEMPT = {
    r"/etcdserverpb.Maintenance/MoveLeader|POST /cluster/leader": "its purpose is an election",
    r"/etcdserverpb.Cluster/Member(Add|Update|Promote|Remove)|(POST|DELETE) /cluster/nodes.*": "it changes the cluster that is measured",
    r"/quoratepb.Client/.*": "they run the handlers of KV/Put and KV/Txn, or read no key",
    r"\w+ /(kv|locks|history)/": "it only refuses an empty name",
}


def grpc_methods():
    for path in sorted(SOURCE.glob("api/etcd/*.rs")):
        service = None
        for call, name in re.findall(r'\.(service|unary\w*|\w*streaming)\(\s*"([\w.]+)"', path.read_text()):
            if call == "service":
                service = name
            else:
                yield f"/{service}/{name}"


def rest_routes():
    def methods(expression):
        return re.findall(r"(?<![:\w])(get|put|post|delete|patch|head|options)\(", expression)

    for name in ("api/rest/mod.rs", "api/rest/auth/mod.rs", "api/etcd/mod.rs"):
        text = (SOURCE / name).read_text()
        for path, handler in re.findall(r'\.route\(\s*"([^"]+)",\s*(.*?)(?=\.route\(|\n\}|;)', text, re.S):
            if not methods(handler):
                variable = re.match(r"\w+", handler)[0]
                handler = re.search(rf"let [^=]*\b{variable}\b[^=]*=([^;]*);", text)[1]
            assert methods(handler), f"{name}: cannot find the methods of {path}"
            yield from (f"{method.upper()} {path}" for method in methods(handler))


def all_routes():
    methods, routes = set(grpc_methods()), set(rest_routes())
    assert methods and routes, "the source declares its routes in an unknown way"
    return sorted(methods | routes)


def uncovered(routes, used):
    def is_used(route):
        pattern = re.sub(r"\{\w+\}", "[^/]+", re.sub(r"\{\*\w+\}", ".+", route))
        return any(re.fullmatch(pattern, one) for one in used)

    return [route for route in routes if not is_used(route) and not any(re.fullmatch(exempt, route) for exempt in EXEMPT)]
