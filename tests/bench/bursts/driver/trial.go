package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"
)

// The node's data directory, within the directory of its trial.
const dataFolder = "data"

// trial is one run of one case on a new node.
type trial struct {
	// Cancelled when the trial exceeds its time limit. It has no deadline, because gRPC would send that to the node.
	ctx       context.Context
	options   *options
	directory string
	tls       *tls.Config
	http      *http.Client
	node      *node

	// Guards the fields below.
	mutex    sync.Mutex
	outcome  outcome
	cleanups []func()
}

// outcome is what a trial has observed.
type outcome struct {
	requests int
	failures []error
	// Why the trial is invalid, regardless of the other systems: its setup or a check of the case has failed.
	err      error
	duration time.Duration
	peakKiB  int
	// 0 if the node has no limit.
	limitMiB int
	note     string
}

// runTrial works in the directory CASE/SYSTEM-NUMBER, and leaves the logs there.
func runTrial(options *options, burst burstCase, system system, number int) outcome {
	ctx, cancel := context.WithCancel(context.Background())
	watchdog := time.AfterFunc(options.trialLimit, cancel)
	t := &trial{ctx: ctx, options: options}
	t.directory = filepath.Join(burst.name, fmt.Sprintf("%s-%d", system.name, number))

	t.outcome.err = t.run(burst, system)
	if !watchdog.Stop() {
		t.outcome.err = fmt.Errorf("not finished after %s", options.trialLimit)
	}

	cancel()
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
	if !options.keepsData {
		os.RemoveAll(filepath.Join(t.directory, dataFolder))
	}
	return t.outcome
}

// measure times the burst. What a case does before and after it is not timed.
func (t *trial) measure(burst func()) {
	// Or the burst would pay for the garbage of its setup and of earlier trials.
	runtime.GC()
	began := time.Now()
	burst()
	t.outcome.duration = time.Since(began)
}

// burst times `count` concurrent requests, and records their results.
func (t *trial) burst(count int, request func(index int) error) {
	t.measure(func() { t.requestConcurrently(count, request) })
}

func (t *trial) requestConcurrently(count int, request func(index int) error) {
	concurrently(count, func(index int) { t.record(request(index)) })
}

// record counts a request, which has failed unless err is nil.
func (t *trial) record(err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.outcome.requests++
	if err != nil {
		t.outcome.failures = append(t.outcome.failures, err)
	}
}

// note sets the last column of the trial's row.
func (t *trial) note(format string, arguments ...any) {
	t.outcome.note = fmt.Sprintf(format, arguments...)
}

// start runs a server until the trial ends.
func (t *trial) start(name, binary string, arguments []string) (*process, error) {
	process, err := startProcess(t.directory, name, binary, arguments)
	if err != nil {
		return nil, err
	}
	t.atEnd(process.kill)
	return process, nil
}

func (t *trial) atEnd(cleanup func()) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.cleanups = append(t.cleanups, cleanup)
}

func (t *trial) run(burst burstCase, system system) error {
	err := os.MkdirAll(t.directory, 0o700)
	if err != nil {
		return err
	}
	t.tls, err = t.options.certificates.clientConfig()
	if err != nil {
		return err
	}
	t.http = &http.Client{Transport: &http.Transport{TLSClientConfig: t.tls}}
	t.atEnd(t.http.CloseIdleConnections)

	t.node, err = startNode(t, system, burst.usesTLS)
	if err != nil {
		return err
	}
	t.outcome.limitMiB, err = t.node.memoryLimitMiB()
	if err != nil {
		return err
	}

	caseErr := burst.run(t)
	if err := t.node.exitError(); err != nil {
		return err
	}
	t.outcome.peakKiB, err = t.node.peakResidentKiB()
	if err != nil {
		return err
	}
	return caseErr
}
