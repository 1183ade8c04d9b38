"""Runs each case of cases.py in each of its roles, against etcd and against Quorate in the etcd dialect.

A comparison fails if Quorate accepts what etcd rejects, or rejects what etcd accepts with a message that the manual
does not list. It also fails if either system deviates from the case, so that a broken certificate cannot pass as one
that both reject.
"""

import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import roles
from cases import CASES
from pki import Pki

MANUAL = Path(__file__).parents[3] / "docs/src/how-to/tls.md"
SECTION = "## Certificates that only etcd accepts"
JOBS = 3


def documented_messages():
    """The quoted messages in the first column of the manual's table."""
    section = MANUAL.read_text().partition(SECTION)[2].partition("\n## ")[0]
    return {text for cell in re.findall(r"^\| (`.*?) \|", section, re.M) for text in re.findall("`(.*?)`", cell)}


def problem_of(case, role, etcd, quorate, documented):
    if quorate.accepted and not etcd.accepted:
        return "Quorate accepts what etcd rejects"
    if etcd.accepted != (role in case.etcd):
        return "etcd deviates from the case"
    if quorate.accepted != (role in case.quorate):
        return "Quorate deviates from the case"
    if quorate.accepted:
        return None
    said = [text for text in case.says if text in quorate.output]
    if not said:
        return f"Quorate says none of {case.says}"
    if etcd.accepted and not any(row in text for row in documented for text in said):
        return f"the manual does not list {said}"
    return None


def compare(case, folder, systems, cache, documented):
    """Prints a line for the case, and returns (problem, etcd accepts, Quorate accepts) for each role."""
    files = case.make(Pki(folder, cache))
    results, cells, details = [], [], []
    for role in case.roles:
        try:
            etcd, quorate = (roles.ROLES[role](system, files, folder, case) for system in systems)
        except (AssertionError, OSError, subprocess.TimeoutExpired) as error:
            results.append(("no verdict", None, None))
            details.append(f"FAILED: {case.name}, as {role}: {type(error).__name__}: {str(error)[-1000:]}")
            continue
        problem = problem_of(case, role, etcd, quorate, documented)
        results.append((problem, etcd.accepted, quorate.accepted))
        cells.append(f"{role} {'+' if etcd.accepted else '-'}{'+' if quorate.accepted else '-'}")
        if problem:
            details.append(f"FAILED: {case.name}, as {role}: {problem}")
            details += [f"    {name}: {it.summary()}" for name, it in [("etcd", etcd), ("Quorate", quorate)]]
    print("\n".join([f"{case.name:58} {'  '.join(cells)}", *details]) + "\n", end="")
    return results


def main(binary, cache, *parts):
    cases = [case for case in CASES if not parts or any(part in case.name for part in parts)]
    if not cases:
        sys.exit(f"no case has one of {parts} in its name")
    here, cache, documented = Path.cwd(), Path(cache), documented_messages()
    pki = Pki(here / "admin", cache)
    admin = pki.leaf(pki.key("P-256", "admin"), issuer=pki.ca(name="admin-ca"), subject="/CN=root")
    systems = [roles.System(shutil.which("etcd"), False, admin), roles.System(binary, True, admin)]
    print("After each role: whether etcd and Quorate accept (+) or reject (-).")
    with ThreadPoolExecutor(JOBS) as pool:
        runs = pool.map(lambda it: compare(it[1], here / str(it[0]), systems, cache, documented), enumerate(cases))
        results = [result for run in runs for result in run]
    failed = sum(problem is not None for problem, _, _ in results)
    count = lambda *verdicts: sum(result[1:] == verdicts for result in results)
    print(f"{len(cases)} cases. Both accept: {count(True, True)}, both reject: {count(False, False)}, "
          f"only etcd accepts: {count(True, False)}, only Quorate accepts: {count(False, True)}")
    differing = [text for case in CASES if case.etcd != case.quorate for text in case.says]
    for row in sorted(row for row in documented if not any(row in text for text in differing)):
        print(f"FAILED: the manual lists `{row}`, but no case expects it")
        failed += 1
    print(f"RESULT certificates: {sum(not result[0] for result in results)} passed, {failed} failed, 0 skipped")
    sys.exit(1 if failed else 0)


main(*sys.argv[1:])
