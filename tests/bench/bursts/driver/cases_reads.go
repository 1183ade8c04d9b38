package main

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const concurrentLists = 30

// A node cannot send a list in this order before it has read all keys.
var byRevision = clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend)

func getLargeValue(t *trial) error {
	bundle := dataSet{prefix: "bundle/", count: 1, valueBytes: mB}
	client, err := t.connectAndLoad(bundle)
	if err != nil {
		return err
	}
	t.burst(500, func(int) error { return t.get(client, bundle, 0) })
	return nil
}

// The Go client silently retries a read that fails with UNAVAILABLE, so only the node's metrics show discarded results.
func listPages(t *trial) error {
	client, err := t.connectAndLoad(pods)
	if err != nil {
		return err
	}
	callsBefore, err := t.rangeCalls()
	if err != nil {
		return err
	}

	t.burst(concurrentLists, func(int) error { return t.list(client, pods) })

	callsAfter, err := t.rangeCalls()
	if err != nil {
		return err
	}
	executions := callsAfter - callsBefore
	t.note("%d executions", executions)
	if executions != concurrentLists {
		return fmt.Errorf("%d lists were executed %d times", concurrentLists, executions)
	}
	return nil
}

func listInTransactions(t *trial) error {
	client, err := t.connectAndLoad(pods)
	if err != nil {
		return err
	}
	t.burst(concurrentLists, func(int) error {
		response, err := client.Txn(t.ctx).Then(clientv3.OpGet(pods.prefix, pageOf(pods)...)).Commit()
		if err != nil {
			return err
		}
		if err := expectCount("results", len(response.Responses), 1); err != nil {
			return err
		}
		return expectCount("keys", len(response.Responses[0].GetResponseRange().GetKvs()), pods.count)
	})
	return nil
}

func listThroughGateway(t *trial) error {
	if _, err := t.connectAndLoad(pods); err != nil {
		return err
	}
	url := t.node.url + "/v3/kv/range"
	requests, err := t.newPosts(concurrentLists, url, func(int) any { return gatewayPageOf(pods) })
	if err != nil {
		return err
	}
	t.burst(len(requests), func(index int) error {
		body, err := fetch(t.http, requests[index])
		if err != nil {
			return err
		}
		return expectGatewayPage(body, pods)
	})
	return nil
}

func listHugePage(t *trial) error {
	client, err := t.connectAndLoad(archive)
	if err != nil {
		return err
	}
	t.burst(1, func(int) error { return t.list(client, archive, byRevision) })
	return nil
}
