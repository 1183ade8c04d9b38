"""The refusals that the manual lists, the steps that Quorate may refuse, and the operator's way out."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/src/how-to/from-etcd.md"
HEADING = "Refusals at startup"


def phrases():
    """One for each kind: the first code span of each list item or table row in the manual's section."""
    section = re.search(rf"^#+ {HEADING}\n(.*?)(?=^#+ |\Z)", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    spans = re.findall(r"^[-|] [^`\n]*`([^`]+)`", section[1], re.MULTILINE) if section else []
    return [" ".join(span.split()) for span in spans]


def kind_of(machine):
    """The phrase with which the machine's process has refused to start, or None."""
    # A negative status is a signal.
    if machine.process.returncode <= 0:
        return None
    message = machine.last_lines(3)
    return next((phrase for phrase in phrases() if phrase in message), None)


def is_refusable(step, side):
    """Otherwise a server that refuses everything would pass."""
    match step:
        case {"do": "put_back" | "new_disk", "part": "member"}:
            return True
        case {"do": "put_back_one" | "place_snapshot" | "delete_member_directory"}:
            return True
        case {"do": "restore", "wal": "left" | "emptied", "machines": machines}:
            return any("wal-dir" in machine.flags for machine in side.each(machines))
        case {"do": "add", "wipe": "member", "machine": machine}:
            return side.before.former.get(machine, "remove") != "remove"
        case {"do": "change_flags", "machine": machine}:
            return side.machines[machine].setup.is_native
    return False


def way_out(step):
    """The step that achieves what the refused one was meant to, or None if there is no mechanical one."""
    match step:
        case {"do": "put_back" | "new_disk"}:
            return step | {"part": "whole"}
        case {"do": "delete_member_directory"}:
            return step | {"remove_stamp": True}
        case {"do": "place_snapshot", "label": label, "machine": machine, "force": force}:
            return {"do": "restore", "label": label, "machines": [machine], "force": force}
        case {"do": "restore"}:
            return step | {"wal": "replaced"}
        case {"do": "add"}:
            return step | {"wipe": "whole"}
        case {"do": "change_flags", "machine": machine}:
            return {"do": "restart", "machine": machine, "signal": "SIGTERM"}
    return None
