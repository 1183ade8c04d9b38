# shellcheck shell=bash
# Reports the CPU time of a run in units of a fixed workload, so that runs on different hosts can be compared.

# What the default steps may use from a fresh clone. Exceeding it is reported, but does not fail the run.
# This is 70 % of the 6,235 s that 3feb572 used on a host where a unit took 2.63 s.
budget_units=1660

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

# Prints the CPU seconds of one unit: the median of three compilations.
unit_seconds() {
    local TIMEFORMAT='%U %S'
    workload_source >"$scratch/workload.rs"
    for _ in 1 2 3; do
        time rustc --edition 2024 --crate-type lib -C opt-level=3 -C codegen-units=1 --out-dir "$scratch" \
            "$scratch/workload.rs" &>/dev/null || exit
    done 2>&1 | awk '{ print $1 + $2 }' | sort -n | sed -n 2p
}

# Call it in the main shell: `times` counts that shell, and the descendants whose parents have waited for them.
report_cpu() {
    local -x LC_ALL=C
    local unit
    times >"$scratch/times"
    unit="$(unit_seconds)" || return
    awk -F '[ms] ?' -v unit="$unit" -v budget="$budget_units" '
        { seconds += 60 * ($1 + $3) + $2 + $4 }
        END {
            units = seconds / unit
            printf "== CPU: %.0f s, or %.0f units; one unit takes %.2f s on this host\n", seconds, units, unit
            printf "== budget of the default steps: %.0f s, or %d units; this run used %.0f %%%s\n",
                budget * unit, budget, 100 * units / budget, (units > budget ? ": OVER BUDGET" : "")
        }' "$scratch/times"
}
