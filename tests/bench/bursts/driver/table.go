package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// row holds the trials of one case on one system. It has at least one.
type row struct {
	system system
	trials []outcome
}

// rowOf returns nil if the system is not selected.
func rowOf(rows []*row, system system) *row {
	for _, row := range rows {
		if row.system == system {
			return row
		}
	}
	return nil
}

// worst returns the first invalid trial, or else the first with the most failures.
func (r *row) worst() outcome {
	worst := r.trials[0]
	for _, trial := range r.trials {
		if trial.err != nil {
			return trial
		}
		if len(trial.failures) > len(worst.failures) {
			worst = trial
		}
	}
	return worst
}

// isClean reports whether all trials are valid, and have served all requests.
func (r *row) isClean() bool {
	worst := r.worst()
	return worst.err == nil && len(worst.failures) == 0
}

// duration returns the median of the trials.
func (r *row) duration() time.Duration {
	var durations []time.Duration
	for _, trial := range r.trials {
		durations = append(durations, trial.duration)
	}
	slices.Sort(durations)
	return durations[len(durations)/2]
}

// ratioTo compares the durations. They are not comparable if either system has left out some of the work.
func (r *row) ratioTo(reference *row) (ratio float64, isComparable bool) {
	if reference == nil || !reference.isClean() || !r.isClean() {
		return 0, false
	}
	return r.duration().Seconds() / reference.duration().Seconds(), true
}

// peakMiB returns the maximum of the trials, rounded up.
func (r *row) peakMiB() int {
	peakKiB := 0
	for _, trial := range r.trials {
		peakKiB = max(peakKiB, trial.peakKiB)
	}
	return (peakKiB + 1023) / 1024
}

func printHeader() {
	fmt.Println("| case | system | failures | seconds | ratio to etcd | peak MiB | notes |")
	fmt.Println("|---|---|--:|--:|--:|--:|---|")
}

func printRows(burst burstCase, rows []*row) {
	for _, row := range rows {
		worst := row.worst()
		ratioCell := ""
		if ratio, isComparable := row.ratioTo(rowOf(rows, etcd)); isComparable && row.system != etcd {
			ratioCell = fmt.Sprintf("%.2f", ratio)
		}
		fmt.Printf("| %s | %s | %d of %d | %.2f | %s | %d | %s |\n",
			burst.name, row.system, len(worst.failures), worst.requests,
			row.duration().Seconds(), ratioCell, row.peakMiB(), notesOf(burst, row))
	}
}

func notesOf(burst burstCase, row *row) string {
	worst := row.worst()
	var notes []string
	if worst.note != "" {
		notes = append(notes, worst.note)
	} else if worst.err != nil {
		notes = append(notes, "incomplete")
	}
	if neverFits(burst, row) {
		notes = append(notes, "can never fit")
	}
	if len(row.trials) > 1 {
		var seconds []string
		for _, trial := range row.trials {
			seconds = append(seconds, fmt.Sprintf("%.2f", trial.duration.Seconds()))
		}
		notes = append(notes, "trials: "+strings.Join(seconds, ", ")+" s")
	}
	return strings.Join(notes, "; ")
}
