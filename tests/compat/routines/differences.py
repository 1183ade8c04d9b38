"""All that may differ between etcd and Quorate. Each entry is intentional, and the manual describes it."""

JUMP = 10**9

# ---- Routines


def for_etcd(step):
    """The step that etcd takes instead, where Quorate promises more than etcd delivers."""
    match step:
        # etcd loses its data. Quorate keeps it, because a missing member/ never deletes data.
        case {"do": "delete_member_directory", "machine": machine}:
            return {"do": "restart", "machine": machine, "signal": "SIGTERM"}
        # etcd replays the old WAL over the restored database. Quorate never does.
        case {"do": "restore", "wal": "left"}:
            return step | {"wal": "replaced"}
        # etcd serves the snapshot, but skips all writes until its new log reaches the snapshot's index.
        case {"do": "place_snapshot", "label": label, "machine": machine, "force": force}:
            return {"do": "restore", "label": label, "machines": [machine], "force": force}
    return step


# ---- Flags


def adjust_force_flag(setup, runs_quorate, member_count):
    """A --force-new-cluster that is left on takes effect once in Quorate, but at every start in etcd.

    It would expel the members that were added since, so the operator removes it, unless Quorate has already used it.
    """
    if member_count > 1 and not (runs_quorate and setup.has_forced):
        setup.flags.pop("force-new-cluster", None)


def flags_at_start(setup):
    """On a directory that Quorate has created, --initial-advertise-peer-urls applies at every start."""
    if setup.is_native and "initial-advertise-peer-urls" in setup.flags:
        return setup.flags | {"initial-advertise-peer-urls": setup.peer_url}
    return setup.flags


# ---- Outcomes


def may_jump_and_change_ids(step, has_forced):
    """A forced cluster advances the revision by JUMP. It and a restored cluster may get new ids."""
    return has_forced or step["do"] in ("restore", "place_snapshot")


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
