package main

import (
	"fmt"
	"regexp"
	"strconv"
)

// system is a server with its configuration.
type system struct {
	name string
	// The value of --memory-limit-mib, or 0 to omit the flag.
	limitMiB int
}

var (
	etcd           = system{name: "etcd"}
	quorate256MiB  = system{name: "256", limitMiB: 256}
	quorate1GiB    = system{name: "1024", limitMiB: 1024}
	quorateDefault = system{name: "default"}

	allSystems = []system{etcd, quorate256MiB, quorate1GiB, quorateDefault}
)

func (s system) String() string {
	switch s {
	case etcd:
		return "etcd"
	case quorateDefault:
		return "Quorate, default"
	default:
		return fmt.Sprintf("Quorate, %d MiB", s.limitMiB)
	}
}

// node is a cluster of one member.
type node struct {
	*process
	system system
	url    string
}

// startNode starts a node with an empty store, and waits until it is ready. Both servers get etcd's flags.
func startNode(t *trial, system system, usesTLS bool) (*node, error) {
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}
	scheme := "http"
	var arguments []string
	if usesTLS {
		scheme = "https"
		certificates := t.options.certificates
		arguments = []string{"--cert-file", certificates.server(), "--key-file", certificates.serverKey()}
	}
	url := fmt.Sprintf("%s://127.0.0.1:%d", scheme, ports[0])
	peerURL := fmt.Sprintf("http://127.0.0.1:%d", ports[1])
	arguments = append(arguments,
		"--name", "n1", "--data-dir", dataFolder, "--initial-cluster", "n1="+peerURL,
		"--listen-client-urls", url, "--advertise-client-urls", url,
		"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL)

	binary := t.options.etcdBinary
	if system != etcd {
		binary = t.options.quorateBinary
		arguments = append([]string{"--dialect", "etcd"}, arguments...)
	}
	if system.limitMiB != 0 {
		arguments = append(arguments, "--memory-limit-mib", strconv.Itoa(system.limitMiB))
	}

	process, err := t.start("node", binary, arguments)
	if err != nil {
		return nil, err
	}
	err = process.waitUntil(t.ctx, func() error {
		_, err := t.httpGet(url + "/readyz")
		return err
	})
	return &node{process: process, system: system, url: url}, err
}

// memoryLimitMiB returns 0 for etcd, which has no limit. Quorate's default depends on the machine, and is in its log.
func (n *node) memoryLimitMiB() (int, error) {
	if n.system == quorateDefault {
		return numberInFile(n.logPath, `memory_limit_mib\W+(\d+)`)
	}
	return n.system.limitMiB, nil
}

var rangeCallsSeries = regexp.MustCompile(`(?m)^grpc_server_started_total\{[^}]*grpc_method="Range"[^}]*\} (\S+)$`)

// rangeCalls returns the number of Range calls that the node has started, which includes the clients' retries.
func (t *trial) rangeCalls() (int, error) {
	page, err := t.httpGet(t.node.url + "/metrics")
	if err != nil {
		return 0, err
	}
	match := rangeCallsSeries.FindSubmatch(page)
	if match == nil {
		return 0, fmt.Errorf("no metric matches %s", rangeCallsSeries)
	}
	calls, err := strconv.ParseFloat(string(match[1]), 64)
	return int(calls), err
}
