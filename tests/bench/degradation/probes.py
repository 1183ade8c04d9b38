"""The calls of the clients and of the operator. Each returns a record for the observation."""

import json
import re
import subprocess
import time

from observation import EndpointHealth, Status, Write

# Both commands have shorter timeouts of their own.
COMMAND_TIMEOUT_S = 60
STATUS_EXIT_DOWN = 12


class Probes:
    """Is created at the onset. `members` maps each role to its member."""

    def __init__(self, members, quorate, etcdctl):
        self.members = members
        self.quorate = quorate
        self.etcdctl = etcdctl
        self.addresses = ",".join(sorted(member.address for member in members.values()))
        self.onset_s = time.monotonic()

    def now_s(self):
        return time.monotonic() - self.onset_s

    def write(self, role):
        start_s = self.now_s()
        error = self.members[role].put()
        return Write(start_s, self.now_s(), role, error)

    def status(self):
        start_s = self.now_s()
        result = run([self.quorate, "status", f"--api={self.addresses}", "--output=json"])
        end_s = self.now_s()
        if not result.stdout:
            verdict = "down" if result.returncode == STATUS_EXIT_DOWN else None
            return Status(start_s, end_s, verdict, result.stderr.strip())

        report = json.loads(result.stdout)
        status = Status(start_s, end_s, report["verdict"], report["reason"])
        roles = {member.name: role for role, member in self.members.items()}
        to_remove = re.findall(r"member remove (\w+)", result.stdout)
        for member in report["members"]:
            if member["if_stopped"]["safe"]:
                status.safe_to_stop.append(roles[member["name"]])
            if member["name"] in to_remove or member["id"] in to_remove:
                status.advised_to_remove.append(roles[member["name"]])
        return status

    def endpoint_health(self):
        start_s = self.now_s()
        result = run([self.etcdctl, f"--endpoints={self.addresses}", "--write-out=json", "endpoint", "health"])
        healthy = [endpoint["endpoint"] for endpoint in json.loads(result.stdout) if endpoint["health"]]
        passed = [role for role, member in self.members.items() if member.address in healthy]
        return EndpointHealth(start_s, self.now_s(), passed)


def run(command):
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S)
