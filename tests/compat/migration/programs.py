"""The programs that the command line of scenarios.py names, and the steps that its scenarios share."""

import sys

from nodes import run

BINARY, ETCD35, ETCD34, *SELECTED = sys.argv[1:]
QUORATE = [BINARY, "--dialect=etcd"]
MIGRATE = [*QUORATE, "--migrate-from-etcd"]
JUMP = 10**9


class Etcd:
    def __init__(self, folder, offline_tool):
        self.program = [f"{folder}/etcd", "--bcrypt-cost=4"]
        self.ctl, self.utl = f"{folder}/etcdctl", f"{folder}/{offline_tool}"

    def save(self, node, file, *flags):
        run(self.ctl, "--endpoints", node.url, *flags, "snapshot", "save", file)
        return file

    def restore(self, file, node):
        run(self.utl, "snapshot", "restore", file, *node.etcd_identity())


VERSIONS = {"3.5": Etcd(ETCD35, "etcdutl"), "3.4": Etcd(ETCD34, "etcdctl")}


def restore(file, node, *flags, fails=False):
    return run(
        BINARY,
        "restore",
        file,
        "--dialect=etcd",
        *node.etcd_identity(),
        f"--listen-peer-urls={node.peer_url}",
        *flags,
        fails=fails,
    )


def start_all(nodes, program, *flags):
    return [node.wait_ready() for node in [node.start(program, *flags) for node in nodes]]


def kill_all(nodes):
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.process.wait()


def assert_denied(action, text):
    try:
        action()
    except OSError as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no error {text!r}")


def with_client_urls(node):
    members = node.call("cluster/member/list")["members"]
    return all("clientURLs" in member for member in members) and members


def stop_all(nodes):
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        node.process.wait(60)


def check(node, *flags, fails=False):
    """The output of the preflight."""
    return run(BINARY, "migrate", "--check", *node.etcd_flags(), *flags, fails=fails)
