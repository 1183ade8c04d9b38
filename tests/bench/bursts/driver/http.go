package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// gatewayPut is a request of the JSON gateway. As the gateway expects, byte slices are encoded in base64.
type gatewayPut struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

type gatewayRange struct {
	Key        []byte `json:"key"`
	RangeEnd   []byte `json:"range_end"`
	Limit      int    `json:"limit"`
	SortTarget string `json:"sort_target,omitempty"`
	SortOrder  string `json:"sort_order,omitempty"`
}

func gatewayPageOf(data dataSet) gatewayRange {
	end := clientv3.GetPrefixRangeEnd(data.prefix)
	return gatewayRange{Key: []byte(data.prefix), RangeEnd: []byte(end), Limit: data.count}
}

// expectGatewayPage counts the keys without decoding the response, which would take longer than the node's work.
func expectGatewayPage(body []byte, data dataSet) error {
	return expectCount("keys", bytes.Count(body, []byte(`"mod_revision"`)), data.count)
}

// newPost builds a request with a JSON body. Cases call it before their burst, so that encoding is not timed.
func (t *trial) newPost(url string, message any) (*http.Request, error) {
	body, err := json.Marshal(message)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(t.ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	return request, nil
}

func (t *trial) newPosts(count int, url string, message func(index int) any) ([]*http.Request, error) {
	requests := make([]*http.Request, count)
	err := setUp(count, func(index int) (err error) {
		requests[index], err = t.newPost(url, message(index))
		return err
	})
	return requests, err
}

func (t *trial) httpGet(url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(t.ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	return fetch(t.http, request)
}

// fetch returns the body of a successful response.
func fetch(client *http.Client, request *http.Request) ([]byte, error) {
	body, err := open(client, request)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

// open is like fetch, but the caller reads and closes the body.
func open(client *http.Client, request *http.Request) (io.ReadCloser, error) {
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		explanation, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("HTTP %d: %s", response.StatusCode, explanation)
	}
	return response.Body, nil
}
