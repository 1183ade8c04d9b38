"""All that may differ between etcd and Quorate. Each is intentional, or a defect of etcd."""

JUMP = 10**9

# ---- Routines


def for_etcd(step, layout):
    """The step that etcd takes instead, where Quorate promises more than etcd delivers."""
    match step:
        # etcd loses its data. In Quorate, a missing member/ never deletes data.
        case {"do": "delete_member_directory", "machine": machine}:
            return {"do": "restart", "machine": machine, "signal": "SIGTERM"}
        # etcd replays the old WAL over the restored database. Quorate never does.
        case {"do": "restore", "wal": "left"}:
            return step | {"wal": "replaced"}
        # Without a WAL, etcd replaces the restored members by those of its flags. Quorate keeps those of the data.
        case {"do": "restore", "wal": "emptied", "default_url": True}:
            return step | {"wal": "replaced"}
        # etcd serves the snapshot, but skips all writes until its new log reaches the snapshot's index.
        case {"do": "place_snapshot", "label": label, "machine": machine, "force": force}:
            return {"do": "restore", "label": label, "machines": [machine], "force": force}
        # After `member update`, etcd 3.5 lists a learner as a voter, although it has no vote.
        case {"do": "update", "machine": machine} if machine in layout.learners:
            return {"do": "replace_learner", "machine": machine}
    return step


# ---- Flags


def adjust_force_flag(setup, runs_quorate, member_count):
    """A --force-new-cluster that is left on takes effect once in Quorate, but at every start in etcd.

    It would expel the members that were added since, so the operator removes it, unless Quorate has already used it.
    """
    if member_count > 1 and not (runs_quorate and setup.has_forced):
        setup.flags.pop("force-new-cluster", None)


def rearm_force_flag(side, machine):
    """Quorate forces again only after a start without the flag. It has to log that, and the operator then complies.

    The flag is still armed if the earlier start has found a quorum. The node then serves, and logs no way out.
    """
    if not {"--dialect=etcd", "--force-new-cluster=true"} <= set(machine.process.args):
        return
    machine.flags["force-new-cluster"] = "true"
    machine.setup.has_forced = True
    side.start([machine.name])
    side.wait("a way out in the log", lambda: "after a start without it" in machine.log() or machine.is_ready())
    side.stop([machine.name])
    del machine.flags["force-new-cluster"]
    side.start([machine.name])
    side.wait("a start without the flag", lambda: machine.call("maintenance/status"))
    side.stop([machine.name])


def learners_that_outlast_force(side):
    """Quorate forces nothing if it finds a quorum, as a sole voter does. The operator has to remove the learners."""
    return side.before.learners if side.runs_quorate and len(side.before.voters) == 1 else set()


def flags_at_start(setup):
    """On a directory that Quorate has created, --initial-advertise-peer-urls applies at every start."""
    if setup.is_native and "initial-advertise-peer-urls" in setup.flags:
        return setup.flags | {"initial-advertise-peer-urls": setup.peer_url}
    return setup.flags


# ---- Outcomes


def may_jump(side):
    """A forced cluster advances the revision by JUMP, so that clients reload their data."""
    return side.runs_quorate and side.has_forced


def may_change_ids(step, side):
    """A forced or restored cluster gets a new cluster id and new member ids. etcd often keeps them."""
    return side.has_forced or step["do"] in ("restore", "place_snapshot")


def without_jumps(value):
    """Removes the jumps from all revisions in a view or in a list of events."""
    if isinstance(value, list):
        return [without_jumps(item) for item in value]
    if isinstance(value, dict):
        revisions = ("revision", "create_revision", "mod_revision")
        return {name: item % JUMP if name in revisions else without_jumps(item) for name, item in value.items()}
    return value


def drop_history_before_jump(ours, theirs, history_start):
    """Quorate's history begins at the latest jump, so older revisions are compacted. Changes both views."""
    for distance, keys in list(ours.get("past", {}).items()):
        if keys == "compacted" and ours["revision"] - distance < history_start:
            del ours["past"][distance]
            del theirs["past"][distance]
