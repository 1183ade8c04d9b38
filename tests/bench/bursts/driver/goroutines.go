package main

import (
	"sync"
	"sync/atomic"
)

// The concurrency of a case's setup, which must not be a burst itself.
const setupWorkers = 4

// concurrently runs `count` goroutines, and waits for them.
func concurrently(count int, work func(index int)) {
	var group sync.WaitGroup
	for index := range count {
		group.Go(func() { work(index) })
	}
	group.Wait()
}

// inBackground starts the work, and returns a function that waits for it.
func inBackground(work func()) (wait func()) {
	var group sync.WaitGroup
	group.Go(work)
	return group.Wait
}

// repeatInBackground runs `count` goroutines that repeat the work, and returns once each has done it once. The
// returned function lets them finish their current round, and waits for them.
func repeatInBackground(count int, work func(index int)) (stop func()) {
	var isStopped atomic.Bool
	var firstRound sync.WaitGroup
	firstRound.Add(count)
	wait := inBackground(func() {
		concurrently(count, func(index int) {
			work(index)
			firstRound.Done()
			for !isStopped.Load() {
				work(index)
			}
		})
	})
	firstRound.Wait()
	return func() {
		isStopped.Store(true)
		wait()
	}
}

// setUp runs `count` steps, a few at a time. A worker stops at its first error, and one of these errors is returned.
func setUp(count int, step func(index int) error) error {
	failures := make(chan error, setupWorkers)
	concurrently(setupWorkers, func(worker int) {
		for index := worker; index < count; index += setupWorkers {
			if err := step(index); err != nil {
				failures <- err
				return
			}
		}
	})
	close(failures)
	return <-failures
}
