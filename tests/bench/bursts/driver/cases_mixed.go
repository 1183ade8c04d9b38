package main

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A job is lost if its delete is applied, but the response with its value is not delivered.
func takeJobsBesideLists(t *trial) error {
	const workers = 10
	const listers = 12
	jobs := dataSet{prefix: "jobs/", count: 100, valueBytes: 6 * kB}

	client, err := t.connectAndLoad(pods)
	if err != nil {
		return err
	}
	if err := t.load(client, jobs); err != nil {
		return err
	}

	var delivered atomic.Int64
	stopListing := repeatInBackground(listers, func(int) { t.record(t.list(client, pods)) })
	t.measure(func() {
		concurrently(workers, func(worker int) {
			for index := worker; index < jobs.count; index += workers {
				err := takeJob(t, client, jobs, index)
				t.record(err)
				if err == nil {
					delivered.Add(1)
				}
			}
		})
	})
	stopListing()

	remaining, err := client.Get(t.ctx, jobs.prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return fmt.Errorf("counting the remaining jobs: %w", err)
	}
	lost := int64(jobs.count) - delivered.Load() - remaining.Count
	t.note("%d jobs lost", lost)
	if lost != 0 {
		return fmt.Errorf("%d jobs were deleted and never delivered", lost)
	}
	return nil
}

func takeJob(t *trial, client *clientv3.Client, jobs dataSet, index int) error {
	response, err := client.Delete(t.ctx, jobs.key(index), clientv3.WithPrevKV())
	if err != nil {
		return err
	}
	if err := expectCount("previous values", len(response.PrevKvs), 1); err != nil {
		return err
	}
	return jobs.expectValue(index, response.PrevKvs[0].Value)
}

// Lists that wait behind the slow reader must neither retain what is written meanwhile nor starve the writers.
func listBesideSlowReader(t *trial) error {
	const lists = 20
	const writers = 2
	reports := dataSet{prefix: "reports/", count: 200, valueBytes: 100 * kB}
	written := dataSet{prefix: "written/", count: 200, valueBytes: mB}

	lister, err := t.connectAndLoad(reports)
	if err != nil {
		return err
	}
	writer, err := t.connect()
	if err != nil {
		return err
	}
	finishReading, err := startSlowReader(t, reports)
	if err != nil {
		return fmt.Errorf("starting the slow reader: %w", err)
	}

	t.measure(func() {
		waitForLists := inBackground(func() {
			t.requestConcurrently(lists, func(int) error { return t.list(lister, reports, byRevision) })
		})
		concurrently(writers, func(first int) {
			for index := first; index < written.count; index += writers {
				t.record(t.put(writer, written, index))
			}
		})
		waitForLists()
	})
	finishReading()
	return nil
}

// startSlowReader requests a sorted list from the gateway, and reads it at 1 MB/s. The returned function reads the rest
// at full speed, and records the result.
func startSlowReader(t *trial, data dataSet) (finish func(), err error) {
	page := gatewayPageOf(data)
	page.SortTarget = "MOD"
	page.SortOrder = "ASCEND"
	request, err := t.newPost(t.node.url+"/v3/kv/range", page)
	if err != nil {
		return nil, err
	}
	body, err := open(t.http, request)
	if err != nil {
		return nil, err
	}

	var received bytes.Buffer
	stopReading := repeatInBackground(1, func(int) {
		// An error leaves the page incomplete, which is detected below.
		io.CopyN(&received, body, 50*kB)
		time.Sleep(50 * time.Millisecond)
	})
	return func() {
		defer body.Close()
		stopReading()
		_, err := received.ReadFrom(body)
		if err == nil {
			err = expectGatewayPage(received.Bytes(), data)
		}
		t.record(err)
	}, nil
}

// The renewals share their connection with the uploads. The renewal of an expired lease fails.
func renewDuringUpload(t *trial) error {
	const ttlSeconds = 5
	images := dataSet{prefix: "images/", count: 200, valueBytes: mB}

	client, err := t.connect()
	if err != nil {
		return err
	}
	leases := make([]clientv3.LeaseID, 10)
	for index := range leases {
		lease, err := client.Grant(t.ctx, ttlSeconds)
		if err != nil {
			return fmt.Errorf("granting a lease: %w", err)
		}
		leases[index] = lease.ID
	}

	slowest := make([]time.Duration, len(leases))
	stopRenewing := repeatInBackground(len(leases), func(index int) {
		began := time.Now()
		_, err := client.KeepAliveOnce(t.ctx, leases[index])
		t.record(err)
		slowest[index] = max(slowest[index], time.Since(began))
		time.Sleep(100 * time.Millisecond)
	})
	t.burst(images.count, func(index int) error { return t.put(client, images, index) })
	stopRenewing()
	t.note("slowest renewal %.2f s", slices.Max(slowest).Seconds())
	return nil
}
