"""Draws the steps of a seed."""

import random

from layout import MACHINES, Layout

ROUTINES_PER_SEED = 8
WEIGHTS = {
    "stop": 2,
    "start": 12,
    "restart": 1,
    "restart_all": 1,
    "new_disk": 2,
    "delete_member_directory": 1,
    "change_flags": 4,
    "copy": 4,
    "put_back": 5,
    "put_back_one": 10,
    "save": 2,
    "restore": 4,
    "place_snapshot": 1,
    "remove": 4,
    "add": 3,
    "promote": 12,
    "update": 2,
    "force": 2,
}
FLAG_CHANGES = ["name", "name_and_list", "list_of_one", "list_with_stranger", "state", "token", "peer_url", "none_left"]
SIGNALS = ["SIGTERM", "SIGKILL"]


def generate(seed):
    draw = Generator(random.Random(seed))
    # The routine with which Quorate takes over. 0 is the bootstrap.
    swap_at = 0 if draw.chance(0.25) else draw.rng.randint(1, ROUTINES_PER_SEED // 2 + 1)
    draw.take(draw.bootstrap(swap=swap_at == 0))
    draw.take(draw.step("write"))
    draw.take(draw.step("save"))
    draw.take(draw.step("write"))
    for number in range(1, ROUTINES_PER_SEED + 1):
        if number == swap_at:
            draw.take(draw.routine({"restart_all": 6, "restore": 2, "force": 1}) | {"swap": True})
        else:
            draw.take(draw.routine(draw.weights()))
        # Some routines must follow each other directly: the first write after a migration changes the directories.
        if draw.layout.has_quorum and (draw.chance(0.7) or number == ROUTINES_PER_SEED):
            draw.take(draw.step("write"))
    return draw.steps


class Generator:
    def __init__(self, rng):
        self.rng = rng
        self.layout = Layout()
        self.steps = []

    def take(self, step):
        self.steps.append(step)
        self.layout = self.layout.after(step)

    def chance(self, probability):
        return self.rng.random() < probability

    def pick(self, choices):
        """Sorts first, because the order of a set differs between processes."""
        return self.rng.choice(sorted(choices)) if choices else None

    def bootstrap(self, swap):
        return {
            "do": "bootstrap",
            "machines": MACHINES[: self.pick([1, 3])],
            "wal_dir": self.chance(0.4),
            "snapshot_count": self.pick([5, 100_000]),
            "swap": swap,
        }

    def weights(self):
        """Favours the step that an operator would take next."""
        weights = dict(WEIGHTS)
        if self.layout.former and len(self.layout.members) < 3:
            weights["add"] *= 3
        if self.layout.is_misaddressed:
            weights["update"] *= 4
        if self.layout.copies:
            weights["copy"] = 1
        return weights

    def routine(self, weights):
        for _ in range(1000):
            step = self.step(self.rng.choices(list(weights), list(weights.values()))[0])
            if self.layout.allows(step):
                return step
        raise AssertionError(f"no routine is possible in {self.layout}")

    def step(self, routine):
        return {"do": routine, **self.arguments(routine)}

    def arguments(self, routine):
        layout = self.layout
        machine = self.pick(layout.members)
        part = self.pick(["whole", "member"])
        match routine:
            case "write":
                return {"seed": self.rng.randrange(1, 10**6)}
            case "start":
                return {}
            case "stop" | "restart":
                return {"machine": machine, "signal": self.pick(SIGNALS)}
            case "restart_all":
                return {"signal": self.pick(SIGNALS)}
            case "new_disk":
                return {"machine": machine, "part": part}
            case "delete_member_directory" | "promote":
                return {"machine": machine}
            case "change_flags":
                return {"machine": machine, "change": self.pick(FLAG_CHANGES)}
            case "copy":
                return {"label": f"copy{len(layout.copies) + 1}"}
            case "put_back":
                return {"label": self.pick(layout.copies), "part": part, "onto_new_disk": self.chance(0.4)}
            case "put_back_one":
                return {"label": self.pick(layout.copies), "machine": machine, "part": part}
            case "save":
                return {"label": f"snapshot{len(layout.snapshots) + 1}", "machine": machine}
            case "restore":
                return self.restore()
            case "place_snapshot":
                return {"label": self.pick(layout.snapshots), "machine": machine, "force": self.chance(0.5)}
            case "remove":
                return {"machine": self.pick(layout.stopped) or machine, "stop_first": self.chance(0.5)}
            case "add":
                machine = self.pick(layout.former) or self.pick(set(MACHINES) - layout.members)
                return {"machine": machine, "wipe": part, "learner": self.chance(0.4)}
            case "update":
                return {"machine": machine, "stale_flags": self.chance(0.4)}
            case "force":
                return {"machine": machine, "signal": self.pick(SIGNALS), "leave_flag": self.chance(0.5)}
        raise ValueError(routine)

    def restore(self):
        machines = self.rng.choice([sorted(self.layout.voters), MACHINES[:3], [self.pick(self.layout.voters)]])
        arguments = {
            "label": self.pick(self.layout.snapshots),
            "machines": machines,
            "move_in": self.chance(0.5),
            "bump": self.chance(0.4),
            "new_token": self.chance(0.5),
            "stale_flags": self.chance(0.4),
            "wal": self.pick(["replaced", "emptied", "left", "left_unused"]),
        }
        if len(machines) == 1:
            arguments["default_name"] = self.chance(0.5)
            arguments["default_url"] = arguments["default_name"] and self.chance(0.5)
            arguments["force"] = self.chance(0.3)
        return arguments
