// The driver of the burst matrix. It runs each case on each system, prints the table, and exits with status 1 if a
// check fails. See ../README.md.
package main

import (
	"fmt"
	"os"
	"time"
)

const (
	// The number of trials whose median decides the check of a short burst's duration.
	trialsOfShortBurst = 3
	// A burst is short if its first trial on etcd takes less than this.
	shortBurst = 3 * time.Second
)

func main() {
	options, err := parseOptions()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}

	began := time.Now()
	var violations []string
	failedCases := 0
	printHeader()
	for _, burst := range options.cases {
		rows := runCase(options, burst)
		printRows(burst, rows)
		found := check(burst, rows)
		if len(found) > 0 {
			failedCases++
		}
		violations = append(violations, found...)
	}

	fmt.Println()
	for _, violation := range violations {
		fmt.Println("FAILED:", violation)
	}
	fmt.Printf("RESULT bursts: %d passed, %d failed, 0 skipped, %.0f s\n",
		len(options.cases)-failedCases, failedCases, time.Since(began).Seconds())
	if failedCases > 0 {
		os.Exit(1)
	}
}

// runCase returns a row for each system. The repeated trials alternate between the two systems that are compared, so
// that a busy period of the machine affects both.
func runCase(options *options, burst burstCase) []*row {
	var rows []*row
	for _, system := range options.systems {
		first := runTrial(options, burst, system, 1)
		rows = append(rows, &row{system: system, trials: []outcome{first}})
	}

	reference := rowOf(rows, etcd)
	timed := rowOf(rows, quorate1GiB)
	if reference == nil || timed == nil || reference.duration() >= shortBurst {
		return rows
	}
	for number := 2; number <= trialsOfShortBurst && timed.isClean(); number++ {
		for _, row := range []*row{reference, timed} {
			row.trials = append(row.trials, runTrial(options, burst, row.system, number))
		}
	}
	return rows
}
