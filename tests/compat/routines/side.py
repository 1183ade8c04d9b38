"""One side of the comparison: its machines, and the program that runs on them."""

from pathlib import Path
from signal import Signals

import differences
from harness.nodes import until
from layout import MACHINES, Layout
from machine import Failure, Machine

# After this time, a member that neither serves nor exits counts as hanging.
PATIENCE_S = 45


class Exited(Exception):
    """The process of a member that should run has ended."""

    def __init__(self, machine):
        super().__init__(f"{machine.name} exits with status {machine.process.returncode}")
        self.machine = machine


class Side:
    def __init__(self, directory, tools, quorate=None):
        """`tools` is the folder of etcd's binaries. `quorate` replaces etcd at the swap, if it is given."""
        self.directory = Path(directory)
        self.directory.mkdir()
        self.tools = Path(tools)
        self.quorate = quorate
        self.machines = {name: Machine(name, directory) for name in MACHINES}
        # The layouts before and after the current step.
        self.before = Layout()
        self.after = Layout()
        # For each cold copy, the Setup of each member.
        self.copied_setups = {}
        # The machines whose process must not end.
        self.started = set()
        # Whether the current step has started a member with a --force-new-cluster that is to take effect.
        self.has_forced = False

    @property
    def runs_quorate(self):
        return self.quorate is not None and self.after.is_swapped

    def each(self, names):
        return [self.machines[name] for name in sorted(names)]

    def start(self, names):
        for machine in self.each(names):
            setup = machine.setup
            if self.runs_quorate:
                program = [self.quorate, "--dialect=etcd"]
                if setup.has_migration_flag:
                    program.append("--migrate-from-etcd")
            else:
                program = [self.tools / "etcd"]
                setup.has_migration_flag = True
            differences.adjust_force_flag(setup, self.runs_quorate, len(self.after.members))
            if "force-new-cluster" in setup.flags:
                self.has_forced |= not setup.has_forced
                setup.has_forced = self.runs_quorate
            machine.start(program, differences.flags_at_start(setup))
            self.started.add(machine.name)

    def stop(self, names, signal="SIGTERM"):
        """One after the other, because an etcd leader waits for a successor that is stopping too."""
        for machine in self.each(self.started & set(names)):
            self.started.remove(machine.name)
            machine.stop(Signals[signal])

    def stop_all(self, signal="SIGTERM"):
        self.stop(MACHINES, signal)

    def wait(self, what, condition):
        """Returns the first true result of `condition`. Raises Exited as soon as a member's process ends."""

        def attempt():
            self.check_processes()
            return condition()

        try:
            return until(what, attempt, PATIENCE_S)
        except TimeoutError as error:
            raise Failure(f"hangs: {error}") from None

    def check_processes(self):
        for machine in self.each(self.started):
            if not machine.is_running():
                raise Exited(machine)

    def alias(self, url):
        aliases = (machine.aliases.get(url) for machine in self.machines.values())
        return next(filter(None, aliases), url)

    def logs(self, lines):
        ran = [machine for machine in self.machines.values() if machine.process]
        return "\n".join(f"-- {machine.name}: {machine.process.args}\n{machine.last_lines(lines)}" for machine in ran)
