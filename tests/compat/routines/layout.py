"""What the operator knows about the cluster, and therefore which steps are possible.

A step is a dictionary with the name of a function of routines.py as `do`, and that function's arguments.
"""

import copy
from dataclasses import dataclass, field

MACHINES = ["m1", "m2", "m3", "m4"]


@dataclass
class Layout:
    voters: set = field(default_factory=set)
    learners: set = field(default_factory=set)
    stopped: set = field(default_factory=set)
    # Former members that still have their data directory, with the routine that excluded each.
    former: dict = field(default_factory=dict)
    # Whether the member list has a peer URL at which the only member does not listen.
    is_misaddressed: bool = False
    is_swapped: bool = False
    snapshots: set = field(default_factory=set)
    # The layout at the time of each cold copy.
    copies: dict = field(default_factory=dict)
    # Counts the changes of the member list.
    generation: int = 0
    step_count: int = 0

    @property
    def members(self):
        return self.voters | self.learners

    @property
    def running(self):
        return self.members - self.stopped

    @property
    def has_quorum(self):
        return 2 * len(self.voters - self.stopped) > len(self.voters)

    def allows(self, step):
        machine = step.get("machine")
        is_healthy = self.has_quorum and not self.stopped
        if step["do"] == "bootstrap":
            return not self.voters
        if not self.voters or (step.get("swap") and self.is_swapped):
            return False
        match step["do"]:
            case "write":
                return self.has_quorum
            case "stop":
                return machine in self.running
            case "start":
                return bool(self.stopped)
            case "restart_all":
                return True
            case "restart" | "new_disk" | "change_flags":
                return is_healthy and machine in self.members
            case "delete_member_directory":
                return is_healthy and machine in self.members and self.is_swapped
            case "copy":
                return is_healthy
            case "put_back":
                return step["label"] in self.copies
            case "put_back_one":
                # With two voters, the older one could be elected.
                saved = self.copies.get(step["label"])
                is_same_cluster = saved is not None and saved.generation == self.generation
                return is_healthy and is_same_cluster and machine in self.voters and len(self.voters) >= 3
            case "save":
                return self.has_quorum and machine in self.voters - self.stopped
            case "restore":
                return step["label"] in self.snapshots
            case "place_snapshot":
                return step["label"] in self.snapshots and self.is_swapped
            case "remove":
                return self.has_quorum and machine in self.members and self.after(step).has_quorum
            case "add":
                has_room = not (step["learner"] and self.learners)
                is_free = machine in set(MACHINES) - self.members
                return is_healthy and is_free and has_room and not self.is_misaddressed
            case "promote":
                return is_healthy and machine in self.learners
            case "update":
                return is_healthy and machine in self.members
            case "force":
                return machine in self.voters - self.stopped
        raise ValueError(f"unknown routine: {step}")

    def after(self, step):
        new = copy.deepcopy(self)
        machine = step.get("machine")
        new.step_count += 1
        new.is_swapped |= step.get("swap", False)
        match step["do"]:
            case "bootstrap":
                new.voters = set(step["machines"])
            case "stop":
                new.stopped.add(machine)
            case "start" | "restart_all":
                new.stopped.clear()
            case "copy":
                new.copies[step["label"]] = copy.deepcopy(self)
            case "put_back":
                saved = self.copies[step["label"]]
                new._replace_members(step, saved.voters, saved.learners)
                new.is_misaddressed = saved.is_misaddressed
            case "save":
                new.snapshots.add(step["label"])
            case "restore":
                new._replace_members(step, step["machines"])
                new.is_misaddressed = step.get("default_url", False)
            case "place_snapshot":
                new._replace_members(step, [machine])
                new.is_misaddressed = False
            case "force":
                new._replace_members(step, [machine])
            case "remove":
                new._replace_members(step, self.voters - {machine}, self.learners - {machine})
                new.stopped = self.stopped - {machine}
            case "add" if step["learner"]:
                new._replace_members(step, self.voters, {machine})
            case "add" | "promote":
                new._replace_members(step, self.voters | {machine}, self.learners - {machine})
            case "update":
                new.generation += 1
                new.is_misaddressed = False
        return new

    def _replace_members(self, step, voters, learners=()):
        excluded_by = self.former | dict.fromkeys(self.members, step["do"])
        self.voters = set(voters)
        self.learners = set(learners)
        self.former = {machine: routine for machine, routine in excluded_by.items() if machine not in self.members}
        self.stopped = set()
        self.generation += 1
