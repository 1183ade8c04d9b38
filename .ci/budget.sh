# shellcheck shell=bash
# Reports the CPU time of a run in units of a fixed workload, so that runs on different hosts can be compared.

# What the default steps may use from a fresh clone. Exceeding it is reported, but does not fail the run.
# This is 70 % of the 2,940 s that the default steps of 3feb572 used with Rust 1.100, where a unit took 1.11 s.
# The unit depends on the compiler, so a new one needs a new measurement.
budget_units=1840

# Prints the source of the workload. Like most of a run, compiling it is instantiating and optimising generic code.
# A change here changes the unit, and with it the meaning of the budget.
workload_source() {
    local size
    for size in {1..4}; do
        echo "pub fn index_$size(rows: Vec<([u32; $size], String)>) -> String {
            format!(\"{:?}\", std::collections::BTreeMap::from_iter(rows))
        }"
    done
}

# Appends the CPU seconds of one compilation of the workload to the file of samples.
sample_unit() {
    local -x LC_ALL=C
    local TIMEFORMAT='%U %S' seconds
    seconds="$({ time workload_source | rustc - --edition 2024 --crate-type lib --crate-name workload -C opt-level=3 \
        -C codegen-units=1 --out-dir "$scratch" &>/dev/null; } 2>&1)" || return
    echo "$seconds" >>"$scratch/samples"
}

# On a shared host, the same work takes up to half as long again from one minute to the next, and longer while all cores
# are busy. So the unit is sampled throughout the default steps, and not only after them.
start_sampling() {
    # In its own process group, which `stop_sampling` can kill. Nothing waits for it, so its CPU time is not counted.
    set -m
    (while sleep 90 && kill -0 "$$"; do sample_unit; done &>/dev/null &) &
    sampler=$!
    set +m
}

stop_sampling() {
    [ -z "${sampler:-}" ] || kill -- "-$sampler" 2>/dev/null || true
    sampler=""
}

# Call it in the main shell: `times` counts that shell, and the descendants whose parents have waited for them.
report_cpu() { # <the number of steps that were selected by name>
    local -x LC_ALL=C
    local unit
    times >"$scratch/times"
    sample_unit || return
    unit="$(awk '{ seconds += $1 + $2 } END { print seconds / NR }' "$scratch/samples")"
    awk -F '[ms] ?' -v unit="$unit" -v budget="$budget_units" -v selected="$1" '
        { seconds += 60 * ($1 + $3) + $2 + $4 }
        END {
            units = seconds / unit
            printf "== CPU: %.0f s, or %.0f units; one unit takes %.2f s on this host\n", seconds, units, unit
            # The budget says nothing about other selections of steps.
            if (selected > 0) exit
            printf "== budget of the default steps: %.0f s, or %d units; this run used %.0f %%%s\n",
                budget * unit, budget, 100 * units / budget, (units > budget ? ": OVER BUDGET" : "")
        }' "$scratch/times"
}
