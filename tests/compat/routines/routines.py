"""The routines. Each takes a Side and the arguments of its step, and does what an operator of etcd would do.

A routine that has a way out (see refusals.py) can run a second time after Quorate has refused the first.
"""

import shutil
from copy import deepcopy

import differences
import workload
from machine import as_arguments, copy_tree, delete, run

BUMP = 1_000_000
INITIAL_FLAGS = ["initial-cluster", "initial-advertise-peer-urls", "initial-cluster-state", "initial-cluster-token"]


def perform(side, step):
    """Returns what the routine itself has observed, if anything."""
    arguments = {name: value for name, value in step.items() if name not in ("do", "swap")}
    return globals()[step["do"]](side, **arguments)


def bootstrap(side, machines, wal_dir, snapshot_count):
    for machine in side.machines.values():
        machine.flags["snapshot-count"] = snapshot_count
        if wal_dir:
            machine.flags["wal-dir"] = machine.wal
        _set_initial_flags(machine, side.each({*machines, machine.name}), "new")
        machine.setup.is_native = side.runs_quorate
    side.start(machines)


def write(side, seed):
    return workload.write(side, seed)


# ---- Processes and flags


def stop(side, machine, signal):
    side.stop([machine], signal)


def start(side):
    side.start(side.before.stopped)


def restart(side, machine, signal):
    side.stop([machine], signal)
    side.start([machine])


def restart_all(side, signal):
    """With `swap`, this is the migration in place."""
    side.stop_all(signal)
    side.start(side.after.members)


def change_flags(side, machine, change):
    side.stop([machine])
    own = side.machines[machine]
    flags = own.flags
    members = side.each(side.after.members)
    match change:
        case "name":
            flags["name"] += "x"
        case "name_and_list":
            flags["name"] += "x"
            flags["initial-cluster"] = _initial_cluster(members)
        case "list_of_one":
            flags["initial-cluster"] = own.entry
        case "list_with_stranger":
            flags["initial-cluster"] = f"{_initial_cluster(members)},stranger={own.new_url()}"
        case "state":
            flags["initial-cluster-state"] = "new" if flags.get("initial-cluster-state") == "existing" else "existing"
        case "token":
            flags["initial-cluster-token"] = "changed"
        case "peer_url":
            flags["initial-advertise-peer-urls"] = own.new_url()
        case "none_left":
            for flag in [*INITIAL_FLAGS, "force-new-cluster"]:
                flags.pop(flag, None)
            own.setup.has_migration_flag = False
    side.start([machine])


def force(side, machine, signal, leave_flag):
    survivor = side.machines[machine]
    # This commits etcd's database. A forced etcd drops the entries that neither it nor the WAL records as committed.
    side.wait("a hash", lambda: survivor.call("maintenance/hash", timeout_s=10))
    side.stop_all(signal)
    differences.rearm_force_flag(side, survivor)
    _set_force_flag(survivor, True)
    side.start([machine])
    if not leave_flag:
        _set_force_flag(survivor, False)
    for learner in side.each(differences.learners_that_outlast_force(side)):
        side.wait("the survivor is ready", survivor.is_ready)
        if "nothing is forced" in survivor.log():
            _remove_member(side, _entry_of(side, learner.name)["ID"])


# ---- Cold copies


def copy(side, label):
    side.stop_all()
    members = side.each(side.after.members)
    for machine in members:
        machine.copy_to(side.directory / label / machine.name)
    side.copied_setups[label] = {machine.name: deepcopy(machine.setup) for machine in members}
    side.start(side.after.members)


def put_back(side, label, part, onto_new_disk):
    side.stop_all()
    for machine in side.each(side.after.members):
        machine.wipe("whole" if onto_new_disk else part)
        _put_back(side, label, machine, part)
    side.start(side.after.members)


def put_back_one(side, label, machine, part):
    """The others restart too: a leader that remembers the member's newer state makes etcd panic."""
    side.stop_all()
    side.machines[machine].wipe(part)
    _put_back(side, label, side.machines[machine], part)
    side.start(side.after.members)


def new_disk(side, machine, part):
    side.stop([machine])
    own = side.machines[machine]
    old_disk = side.directory / f"old-disk{side.after.step_count}"
    if not old_disk.exists():
        own.copy_to(old_disk)
    own.wipe("whole")
    own.copy_from(old_disk, part)
    side.start([machine])


def delete_member_directory(side, machine, remove_stamp=False):
    """Without --initial-cluster-state existing, with which the node would ask to join, as in `add`."""
    side.stop([machine])
    own = side.machines[machine]
    own.wipe("member")
    own.flags["initial-cluster-state"] = "new"
    if remove_stamp:
        (own.data / "member-stamp").unlink()
    side.start([machine])


def _put_back(side, label, machine, part):
    machine.copy_from(side.directory / label / machine.name, part)
    machine.setup = deepcopy(side.copied_setups[label][machine.name])


# ---- Snapshots


def save(side, label, machine):
    endpoint = side.machines[machine].url
    run(side.tools / "etcdctl", f"--endpoints={endpoint}", "snapshot", "save", side.directory / label)


def restore(
    side,
    label,
    machines,
    move_in=False,
    bump=False,
    new_token=False,
    stale_flags=False,
    wal="replaced",
    default_name=False,
    default_url=False,
    force=False,
):
    """Restores into the data directory, or elsewhere to `move_in` member/. With `stale_flags`, only etcdutl is told.

    On a machine with --wal-dir, that directory is `replaced` by etcdutl. In the other cases etcdutl lacks the flag, and
    the old WAL is `emptied`, or `left` there, or `left_unused` because the server loses the flag too.
    """
    side.stop_all()
    members = side.each(machines)
    for machine in members:
        has_wal_dir = "wal-dir" in machine.flags
        target = side.directory / "restored" if move_in else machine.data
        options = _restore_options(machine, members, default_name, default_url) | {"data-dir": target}
        if new_token:
            options["initial-cluster-token"] = f"restored-{side.after.generation}"
        if bump:
            options |= {"bump-revision": BUMP, "mark-compacted": "true"}
        if has_wal_dir and wal == "replaced":
            options["wal-dir"] = machine.wal
        if wal in ("replaced", "emptied"):
            delete(machine.wal)
        if wal == "left_unused":
            machine.flags.pop("wal-dir", None)
        delete(target)
        run(side.tools / "etcdutl", "snapshot", "restore", side.directory / label, *as_arguments(options))
        if move_in:
            delete(machine.data / "member")
            machine.data.mkdir(mode=0o700, exist_ok=True)
            shutil.move(target / "member", machine.data / "member")
        # Without a WAL, etcd bootstraps from its flags, so they have to be right.
        if not stale_flags or (has_wal_dir and wal == "emptied"):
            _set_initial_flags(machine, members, "new", options.get("initial-cluster-token"))
        _set_force_flag(machine, force)
        machine.setup.is_native = False
    side.start(machines)


def place_snapshot(side, label, machine, force):
    side.stop_all()
    own = side.machines[machine]
    own.wipe("member")
    copy_tree(side.directory / label, own.data / "member/snap/db")
    _set_initial_flags(own, [own], "new")
    _set_force_flag(own, force)
    side.start([machine])


def _restore_options(machine, members, default_name, default_url):
    if not default_name:
        own = {"name": machine.flags["name"], "initial-advertise-peer-urls": machine.setup.peer_url}
        return own | {"initial-cluster": _initial_cluster(members)}
    # An unused port stands for etcdutl's default, localhost:2380.
    url = machine.new_url() if default_url else machine.setup.peer_url
    return {"initial-advertise-peer-urls": url, "initial-cluster": f"default={url}"}


# ---- Membership


def remove(side, machine, stop_first):
    member_id = _entry_of(side, machine)["ID"]
    if stop_first and side.before.after({"do": "stop", "machine": machine}).has_quorum:
        side.stop([machine])
    # The member may now exit by itself.
    side.started.discard(machine)
    _remove_member(side, member_id)
    side.machines[machine].stop()


def add(side, machine, wipe, learner):
    side.stop([machine])
    new = side.machines[machine]
    new.wipe(wipe)
    urls = [new.setup.peer_url]
    request = {"peerURLs": urls, "isLearner": learner}
    _change_members(side, "add", request, lambda listed: any(entry["peerURLs"] == urls for entry in listed))
    _set_initial_flags(new, side.each(side.after.members), "existing")
    _set_force_flag(new, False)
    new.setup.is_native = side.runs_quorate
    side.start([machine])


def promote(side, machine):
    request = {"ID": _entry_of(side, machine)["ID"]}
    _change_members(side, "promote", request, lambda listed: not any(entry.get("isLearner") for entry in listed))


def update(side, machine, stale_flags):
    """Moves the member to another peer URL. With `stale_flags`, only --listen-peer-urls changes."""
    own = side.machines[machine]
    urls = [own.new_url()]
    request = {"ID": _entry_of(side, machine)["ID"], "peerURLs": urls}
    _change_members(side, "update", request, lambda listed: any(entry["peerURLs"] == urls for entry in listed))
    side.stop([machine])
    own.setup.peer_url = urls[0]
    if not stale_flags:
        own.flags["initial-advertise-peer-urls"] = urls[0]
        own.flags["initial-cluster"] = _initial_cluster(side.each(side.after.members))
    side.start([machine])


def replace_learner(side, machine):
    """Another way to move it to a new peer URL."""
    remove(side, machine, stop_first=True)
    own = side.machines[machine]
    own.setup.peer_url = own.new_url()
    add(side, machine, wipe="whole", learner=True)


def _remove_member(side, member_id):
    _change_members(side, "remove", {"ID": member_id}, lambda listed: all(entry["ID"] != member_id for entry in listed))


def _change_members(side, method, request, is_done):
    """Retries until all remaining voters list the change. A request that has failed may still have been applied."""
    voters = side.each(side.before.voters & side.after.voters & side.started)

    def attempt():
        if not is_done(_members_at(voters[0])):
            voters[0].call(f"cluster/member/{method}", timeout_s=10, **request)
        return all(is_done(_members_at(voter)) for voter in voters)

    side.wait(f"member {method}", attempt)


def _entry_of(side, machine):
    voter = side.each(side.before.voters & side.started)[0]
    urls = [side.machines[machine].url]
    listed = side.wait("the member list", lambda: _members_at(voter))
    return next(entry for entry in listed if entry.get("clientURLs") == urls)


def _members_at(machine):
    return machine.call("cluster/member/list")["members"]


# ---- Flags


def _initial_cluster(members):
    return ",".join(machine.entry for machine in members)


def _set_initial_flags(machine, members, state, token=None):
    machine.flags["initial-cluster"] = _initial_cluster(members)
    machine.flags["initial-advertise-peer-urls"] = machine.setup.peer_url
    machine.flags["initial-cluster-state"] = state
    machine.flags["initial-cluster-token"] = token or "etcd-cluster"


def _set_force_flag(machine, is_set):
    machine.setup.has_forced = False
    if is_set:
        machine.flags["force-new-cluster"] = "true"
    else:
        machine.flags.pop("force-new-cluster", None)
