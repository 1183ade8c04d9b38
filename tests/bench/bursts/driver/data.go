package main

import (
	"errors"
	"fmt"
	"math/rand"
)

const (
	kB = 1000
	mB = 1000 * kB
)

// dataSet describes numbered keys with values of one size.
type dataSet struct {
	prefix     string
	count      int
	valueBytes int
}

// One page of a Kubernetes list, 3 MB.
var pods = dataSet{prefix: "pods/", count: 500, valueBytes: 6 * kB}

// 80 MB, which a node with 256 MiB cannot return at once.
var archive = dataSet{prefix: "archive/", count: 800, valueBytes: 100 * kB}

// Each value is a slice of this text, at its own offset. So values differ, and cost the client no time to build.
var randomText = makeRandomText(2 * mB)

func (d dataSet) key(index int) string {
	return fmt.Sprintf("%s%05d", d.prefix, index)
}

func (d dataSet) value(index int) string {
	return randomText[index : index+d.valueBytes]
}

func (d dataSet) expectValue(index int, received []byte) error {
	if string(received) != d.value(index) {
		return errors.New("the response has a wrong value")
	}
	return nil
}

func expectCount(what string, received, expected int) error {
	if received != expected {
		return fmt.Errorf("the response has %d %s instead of %d", received, what, expected)
	}
	return nil
}

func makeRandomText(length int) string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	random := rand.New(rand.NewSource(1))
	text := make([]byte, length)
	for index := range text {
		text[index] = alphabet[random.Intn(len(alphabet))]
	}
	return string(text)
}
