// Package testserver replaces Kubernetes' package of this name, which embeds etcd. It gives each test its own node:
// the binary STORE_BINARY, started with STORE_FLAGS and etcd's flags.
package testserver

import (
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// Config has the one setting that tests change, under its names in etcd 3.5 and 3.6.
type Config struct {
	ExperimentalWatchProgressNotifyInterval, WatchProgressNotifyInterval time.Duration
}

func NewTestConfig(testing.TB) *Config { return &Config{} }

func RunEtcd(t testing.TB, config *Config) *kubernetes.Client {
	t.Helper()
	url := ""
	// Another process may take a port before the node binds it.
	for try := 0; try < 3 && url == ""; try++ {
		url = start(t, config)
	}
	if url == "" {
		t.Fatal("the node does not start")
	}
	// The script `run` looks for this line.
	t.Log("uses a node")
	client, err := kubernetes.New(clientv3.Config{
		Endpoints:   []string{url},
		DialTimeout: 10 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithBlock()},
		Logger:      zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	// Runs before the node is stopped: an open client would keep dialling a port that another test may reuse.
	t.Cleanup(func() { client.Close() })
	// Some tests count their reads through these.
	client.KV = storagetesting.NewKVRecorder(client.KV)
	client.Kubernetes = storagetesting.NewKubernetesRecorder(client.Kubernetes)
	return client
}

func twoURLs(t testing.TB) (urls [2]string) {
	for i := range urls {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		urls[i] = "http://" + listener.Addr().String()
	}
	return urls
}

// start returns the client URL of a new node that is ready, or an empty string if the node has exited.
func start(t testing.TB, config *Config) string {
	folder, urls := t.TempDir(), twoURLs(t)
	flags := append(strings.Fields(os.Getenv("STORE_FLAGS")), "--name=n", "--data-dir="+filepath.Join(folder, "data"),
		"--listen-client-urls="+urls[0], "--advertise-client-urls="+urls[0], "--listen-peer-urls="+urls[1],
		"--initial-advertise-peer-urls="+urls[1], "--initial-cluster=n="+urls[1], "--log-level=warn",
		// As the embedded server does. Quorate ignores it.
		"--unsafe-no-fsync",
		// Even a single etcd waits for an election timeout before it leads.
		"--heartbeat-interval=20", "--election-timeout=200")
	if config != nil {
		interval := max(config.ExperimentalWatchProgressNotifyInterval, config.WatchProgressNotifyInterval)
		if interval > 0 {
			flags = append(flags, "--experimental-watch-progress-notify-interval="+interval.String())
		}
	}
	var output strings.Builder
	life, end := context.WithCancel(context.Background())
	node := exec.CommandContext(life, os.Getenv("STORE_BINARY"), flags...)
	node.Stdout, node.Stderr = &output, &output
	node.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	ended, ready := make(chan struct{}), false
	go func() { node.Wait(); close(ended) }()
	t.Cleanup(func() {
		select {
		case <-ended:
			if ready {
				t.Errorf("the node exited by itself: %v", node.ProcessState)
			}
		default:
		}
		end()
		<-ended
		if t.Failed() {
			t.Logf("the node's log:\n%s", output.String())
		}
	})
	probe := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		select {
		case <-ended:
			return ""
		case <-time.After(20 * time.Millisecond):
		}
		if response, err := probe.Get(urls[0] + "/readyz"); err == nil {
			response.Body.Close()
			if ready = response.StatusCode == http.StatusOK; ready {
				return urls[0]
			}
		}
	}
	t.Fatal("the node is not ready after a minute")
	return ""
}
