package main

import (
	"errors"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// logIn creates a client with its own connection, and authenticates unless the user is empty. The client has the
// library's defaults: no timeout, and only the built-in retries.
func (t *trial) logIn(user, password string) (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints: []string{t.node.url},
		Context:   t.ctx,
		Logger:    zap.NewNop(),
		Username:  user,
		Password:  password,
	}
	if strings.HasPrefix(t.node.url, "https:") {
		config.TLS = t.tls
	}
	client, err := clientv3.New(config)
	if err != nil {
		return nil, err
	}
	t.atEnd(func() { client.Close() })
	return client, nil
}

// connect returns an anonymous client whose connection is established.
func (t *trial) connect() (*clientv3.Client, error) {
	client, err := t.logIn("", "")
	if err != nil {
		return nil, err
	}
	if _, err := client.Get(t.ctx, "absent"); err != nil {
		return nil, fmt.Errorf("connecting: %w", err)
	}
	return client, nil
}

func (t *trial) connectMany(count int) ([]*clientv3.Client, error) {
	clients := make([]*clientv3.Client, count)
	err := setUp(count, func(index int) (err error) {
		clients[index], err = t.connect()
		return err
	})
	return clients, err
}

// connectAndLoad returns a client of a store that holds the data set.
func (t *trial) connectAndLoad(data dataSet) (*clientv3.Client, error) {
	client, err := t.connect()
	if err != nil {
		return nil, err
	}
	return client, t.load(client, data)
}

func (t *trial) load(client *clientv3.Client, data dataSet) error {
	if err := setUp(data.count, func(index int) error { return t.put(client, data, index) }); err != nil {
		return fmt.Errorf("loading %s: %w", data.prefix, err)
	}
	return nil
}

func (t *trial) put(client *clientv3.Client, data dataSet, index int) error {
	_, err := client.Put(t.ctx, data.key(index), data.value(index))
	return err
}

// get reads one key, and checks its value.
func (t *trial) get(client *clientv3.Client, data dataSet, index int) error {
	response, err := client.Get(t.ctx, data.key(index))
	if err != nil {
		return err
	}
	if err := expectCount("keys", len(response.Kvs), 1); err != nil {
		return err
	}
	return data.expectValue(index, response.Kvs[0].Value)
}

// list reads the whole data set as one page.
func (t *trial) list(client *clientv3.Client, data dataSet, options ...clientv3.OpOption) error {
	response, err := client.Get(t.ctx, data.prefix, append(pageOf(data), options...)...)
	if err != nil {
		return err
	}
	return expectCount("keys", len(response.Kvs), data.count)
}

func pageOf(data dataSet) []clientv3.OpOption {
	return []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(int64(data.count))}
}

// watch returns once the node has confirmed the watch.
func (t *trial) watch(watcher clientv3.Watcher, key string) (clientv3.WatchChan, error) {
	events := watcher.Watch(t.ctx, key, clientv3.WithCreatedNotify())
	_, err := nextResponse(events)
	return events, err
}

// expectEvent waits for the put of this key of the data set.
func expectEvent(events clientv3.WatchChan, data dataSet, index int) error {
	response, err := nextResponse(events)
	if err != nil {
		return err
	}
	if err := expectCount("events", len(response.Events), 1); err != nil {
		return err
	}
	return data.expectValue(index, response.Events[0].Kv.Value)
}

func nextResponse(events clientv3.WatchChan) (clientv3.WatchResponse, error) {
	response, isOpen := <-events
	if !isOpen {
		return response, errors.New("the watch has ended")
	}
	return response, response.Err()
}
