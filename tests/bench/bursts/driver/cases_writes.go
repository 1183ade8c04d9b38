package main

import (
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var uploads = dataSet{prefix: "uploads/", count: 100, valueBytes: mB}

func putLargeValues(connections int) func(*trial) error {
	return func(t *trial) error {
		clients, err := t.connectMany(connections)
		if err != nil {
			return err
		}
		t.burst(uploads.count, func(index int) error { return t.put(clients[index%connections], uploads, index) })
		return nil
	}
}

// Both the requests and the responses are large, and no response can be computed a second time.
func replaceLargeValues(t *trial) error {
	client, err := t.connectAndLoad(uploads)
	if err != nil {
		return err
	}
	t.burst(uploads.count, func(index int) error {
		response, err := client.Put(t.ctx, uploads.key(index), uploads.value(index+1), clientv3.WithPrevKV())
		if err != nil {
			return err
		}
		if response.PrevKv == nil {
			return errors.New("the response has no previous value")
		}
		return uploads.expectValue(index, response.PrevKv.Value)
	})
	return nil
}

func takeArchive(t *trial) error {
	client, err := t.connectAndLoad(archive)
	if err != nil {
		return err
	}
	t.burst(1, func(int) error {
		response, err := client.Delete(t.ctx, archive.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
		if err != nil {
			return err
		}
		for index, previous := range response.PrevKvs {
			if err := archive.expectValue(index, previous.Value); err != nil {
				return err
			}
		}
		return expectCount("previous values", len(response.PrevKvs), archive.count)
	})
	return nil
}

func putBatches(t *trial) error {
	const transactions = 50
	// etcd's default for --max-txn-ops.
	const putsPerTransaction = 128
	records := dataSet{prefix: "records/", count: transactions * putsPerTransaction, valueBytes: 8 * kB}

	client, err := t.connect()
	if err != nil {
		return err
	}
	t.burst(transactions, func(transaction int) error {
		var puts []clientv3.Op
		for index := transaction; index < records.count; index += transactions {
			puts = append(puts, clientv3.OpPut(records.key(index), records.value(index)))
		}
		_, err := client.Txn(t.ctx).Then(puts...).Commit()
		return err
	})
	return nil
}

func putThroughGateway(t *trial) error {
	requests, err := t.newPosts(uploads.count, t.node.url+"/v3/kv/put", func(index int) any {
		return gatewayPut{Key: []byte(uploads.key(index)), Value: []byte(uploads.value(index))}
	})
	if err != nil {
		return err
	}
	t.burst(len(requests), func(index int) error {
		_, err := fetch(t.http, requests[index])
		return err
	})
	return nil
}

func putAndGetInGoroutines(t *trial) error {
	items := dataSet{prefix: "items/", count: 5000, valueBytes: 100}
	client, err := t.connect()
	if err != nil {
		return err
	}
	t.burst(items.count, func(index int) error {
		if err := t.put(client, items, index); err != nil {
			return err
		}
		return t.get(client, items, index)
	})
	return nil
}
