package main

import (
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// At 1 GiB, a burst may take this many times as long as on etcd.
const ratioMax = 2.0

// check returns a message for each rule that the rows of one case violate.
func check(burst burstCase, rows []*row) []string {
	reference := rowOf(rows, etcd)
	failuresAllowed := 0
	if reference != nil {
		failuresAllowed = len(reference.worst().failures)
	}

	var violations []string
	for _, row := range rows {
		report := func(format string, arguments ...any) {
			message := fmt.Sprintf(format, arguments...)
			violations = append(violations, fmt.Sprintf("%s on %s: %s", burst.name, row.system, message))
		}
		worst := row.worst()
		if worst.err != nil {
			report("%s", oneLine(worst.err))
		}
		if len(worst.failures) > failuresAllowed && !neverFits(burst, row) {
			report("%d of %d requests failed, the first with: %s",
				len(worst.failures), worst.requests, oneLine(worst.failures[0]))
		}
		if worst.limitMiB != 0 && row.peakMiB() > worst.limitMiB {
			report("%d MiB were resident, with a limit of %d MiB", row.peakMiB(), worst.limitMiB)
		}
		ratio, isComparable := row.ratioTo(reference)
		if isComparable && row.system == quorate1GiB && ratio > ratioMax {
			report("the burst took %.2f times as long as on etcd", ratio)
		}
	}
	return violations
}

// neverFits reports whether the smallest node has rejected a request that is allowed to be too large for it.
func neverFits(burst burstCase, row *row) bool {
	if !burst.mayNeverFit || row.system != quorate256MiB {
		return false
	}
	failures := row.worst().failures
	return len(failures) == 1 && status.Code(failures[0]) == codes.ResourceExhausted
}

func oneLine(err error) string {
	return fmt.Sprintf("%.300s", strings.Join(strings.Fields(err.Error()), " "))
}
