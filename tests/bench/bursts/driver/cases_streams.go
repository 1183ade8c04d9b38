package main

import (
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Each client has the two streams of an idle agent: a watch, and the renewals of a lease.
func putFromIdleClients(t *trial) error {
	agents := dataSet{prefix: "agents/", count: 1300, valueBytes: 100}
	clients, err := t.connectMany(agents.count)
	if err != nil {
		return err
	}
	watches := make([]clientv3.WatchChan, agents.count)
	err = setUp(agents.count, func(index int) (err error) {
		if err := holdLease(t, clients[index]); err != nil {
			return err
		}
		watches[index], err = t.watch(clients[index], agents.key(index))
		return err
	})
	if err != nil {
		return fmt.Errorf("opening the idle streams: %w", err)
	}

	t.burst(agents.count, func(index int) error {
		if err := t.put(clients[index], agents, index); err != nil {
			return err
		}
		return expectEvent(watches[index], agents, index)
	})
	return nil
}

// holdLease returns after the first renewal of a new lease. The client continues to renew it.
func holdLease(t *trial, client *clientv3.Client) error {
	const ttlSeconds = 60
	lease, err := client.Grant(t.ctx, ttlSeconds)
	if err != nil {
		return err
	}
	renewals, err := client.KeepAlive(t.ctx, lease.ID)
	if err != nil {
		return err
	}
	if _, isOpen := <-renewals; !isOpen {
		return errors.New("the lease was not renewed")
	}
	return nil
}

// Each watch has its own stream, as with jetcd and Rust's etcd-client.
func putBesideWatchStreams(t *trial) error {
	const streams = 1100
	setting := dataSet{prefix: "setting/", count: 1, valueBytes: 100}
	client, err := t.connect()
	if err != nil {
		return err
	}

	watches := make([]clientv3.WatchChan, streams)
	t.measure(func() {
		t.requestConcurrently(streams, func(index int) (err error) {
			watches[index], err = t.watch(clientv3.NewWatcher(client), setting.key(0))
			return err
		})
		putAndDeliver(t, client, setting, watches)
	})
	return nil
}

func fanOutLargeEvent(t *trial) error {
	const watchers = 300
	const connections = 30
	bundle := dataSet{prefix: "bundle/", count: 1, valueBytes: mB}

	writer, err := t.connect()
	if err != nil {
		return err
	}
	clients, err := t.connectMany(connections)
	if err != nil {
		return err
	}
	watches := make([]clientv3.WatchChan, watchers)
	err = setUp(watchers, func(index int) (err error) {
		watches[index], err = t.watch(clients[index%connections], bundle.key(0))
		return err
	})
	if err != nil {
		return fmt.Errorf("creating the watches: %w", err)
	}

	t.measure(func() { putAndDeliver(t, writer, bundle, watches) })
	return nil
}

// putAndDeliver writes the first key of the data set, and waits for its event on each watch.
func putAndDeliver(t *trial, writer *clientv3.Client, data dataSet, watches []clientv3.WatchChan) {
	err := t.put(writer, data, 0)
	t.record(err)
	if err == nil {
		t.requestConcurrently(len(watches), func(index int) error { return expectEvent(watches[index], data, 0) })
	}
}
