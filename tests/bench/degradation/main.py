"""Runs the selected rows, prints the table and applies the checks: main.py QUORATE ETCD_FOLDER. See README.md."""

import fnmatch
import os
import pickle
import subprocess
import sys
import time
from pathlib import Path

from harness.nodes import Process

import checks
import table
from rows import ROWS

SYSTEMS = ["quorate", "dialect", "etcd"]
TRIAL_TIMEOUT_S = 240
# When this process dies, for whatever reason, the kernel kills the trial. The end of the trial's PID namespace then
# kills its nodes and tracers, which releases their network namespaces.
ISOLATE = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]


class TrialError(Exception):
    pass


class Trial:
    """A running trial.py."""

    def __init__(self, row, system, quorate, etcd_folder):
        self.directory = Path(row.name, system).absolute()
        self.directory.mkdir(parents=True)
        self.log_file = self.directory / "trial.log"
        script = Path(__file__).with_name("trial.py")
        command = [*ISOLATE, sys.executable, "-B", script, row.name, system, quorate, etcd_folder]
        # Other variables could configure the nodes, or send their traffic to a proxy.
        environment = {name: os.environ[name] for name in ("PATH", "PYTHONPATH")}
        self.process = Process(command, self.log_file, cwd=self.directory, env=environment)
        self.deadline_s = time.monotonic() + TRIAL_TIMEOUT_S

    def wait(self):
        """Returns the observation."""
        try:
            status = self.process.wait(max(0, self.deadline_s - time.monotonic()))
        except subprocess.TimeoutExpired:
            self.process.stop()
            raise TrialError(f"the trial did not end within {TRIAL_TIMEOUT_S} s") from None
        if status != 0:
            raise TrialError(f"the trial ended with status {status}:\n{self.log_file.read_text()}")
        return pickle.loads((self.directory / "observation.pickle").read_bytes())


def run_row(row, labels, quorate, etcd_folder):
    """Runs the systems concurrently, and prints their lines. Returns the problems of each."""
    trials = {system: Trial(row, system, quorate, etcd_folder) for system in labels}
    observations = {}
    problems = {system: [] for system in labels}
    for system, trial in trials.items():
        try:
            observations[system] = trial.wait()
        except TrialError as error:
            problems[system].append(str(error))
    for system, observation in observations.items():
        if system != "etcd":
            problems[system] += checks.problems(row, observation, observations.get("etcd"))

    condition = row.title
    for system, label in labels.items():
        print(table.line(condition, label, observations.get(system), has_failed=bool(problems[system])))
        condition = ""
    return problems


def select(variable, names):
    """The names that match one of the shell patterns in the environment variable."""
    patterns = os.environ.get(variable, "").split() or ["*"]
    for pattern in patterns:
        if not fnmatch.filter(names, pattern):
            sys.exit(f"{variable}: {pattern} matches none of: {' '.join(names)}")
    return [name for name in names if any(fnmatch.fnmatch(name, pattern) for pattern in patterns)]


def label_of(system, etcd_folder):
    if system == "etcd":
        first_line = subprocess.check_output([f"{etcd_folder}/etcd", "--version"], text=True).splitlines()[0]
        return f"etcd {first_line.split()[-1]}"
    return "Quorate" if system == "quorate" else "Quorate, etcd dialect"


def main(quorate, etcd_folder):
    start_s = time.monotonic()
    row_names = select("ROWS", [row.name for row in ROWS])
    labels = {system: label_of(system, etcd_folder) for system in select("SYSTEMS", SYSTEMS)}
    failures = []
    failed = 0
    print(table.HEAD)
    for row in ROWS:
        if row.name not in row_names:
            continue
        for system, problems in run_row(row, labels, quorate, etcd_folder).items():
            failures += [f"FAILED: {row.name}, {system}: {problem}" for problem in problems]
            failed += bool(problems)

    print("", *failures, sep="\n")
    if "etcd" not in labels:
        print("SYSTEMS excludes etcd, so the checks that compare with it were left out.")
    passed = len(row_names) * len(labels) - failed
    print(f"RESULT degradation: {passed} passed, {failed} failed, 0 skipped, {time.monotonic() - start_s:.0f} s")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
