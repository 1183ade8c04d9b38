package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
)

const adminToken = "secret"

// apiServer is a kube-apiserver that stores its objects in the trial's node.
type apiServer struct {
	url string
	// Uses one HTTP/2 connection, as client-go does.
	client *http.Client
}

func createConfigMaps(t *trial) error {
	dashboards := dataSet{prefix: "dashboard-", count: 40, valueBytes: 700 * kB}
	server, err := startAPIServer(t)
	if err != nil {
		return err
	}
	url := server.url + "/api/v1/namespaces/default/configmaps"
	requests, err := t.newPosts(dashboards.count, url, func(index int) any {
		return map[string]any{
			"metadata": map[string]string{"name": dashboards.key(index)},
			"data":     map[string]string{"dashboard": dashboards.value(index)},
		}
	})
	if err != nil {
		return err
	}
	t.burst(len(requests), func(index int) error { return server.send(requests[index]) })
	return nil
}

// startAPIServer returns once objects can be created in the default namespace.
func startAPIServer(t *trial) (*apiServer, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	tokens := []byte(adminToken + ",admin,admin,system:masters\n")
	if err := os.WriteFile(filepath.Join(t.directory, "tokens"), tokens, 0o600); err != nil {
		return nil, err
	}
	certificates := t.options.certificates
	process, err := t.start("kube-apiserver", t.options.apiServerBinary, []string{
		"--etcd-servers", t.node.url,
		"--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1", "--secure-port", strconv.Itoa(ports[0]),
		"--tls-cert-file", certificates.server(), "--tls-private-key-file", certificates.serverKey(),
		"--token-auth-file", "tokens", "--authorization-mode", "AlwaysAllow",
		"--service-cluster-ip-range", "10.0.0.0/24", "--endpoint-reconciler-type", "none",
		"--service-account-issuer", "https://kubernetes.default.svc",
		"--service-account-key-file", certificates.server(),
		"--service-account-signing-key-file", certificates.serverKey(),
	})
	if err != nil {
		return nil, err
	}

	// The transport adds HTTP/2 to the configuration that it is given.
	transport := &http.Transport{TLSClientConfig: t.tls.Clone(), ForceAttemptHTTP2: true}
	t.atEnd(transport.CloseIdleConnections)
	server := &apiServer{url: fmt.Sprintf("https://127.0.0.1:%d", ports[0]), client: &http.Client{Transport: transport}}
	for _, path := range []string{"/readyz", "/api/v1/namespaces/default"} {
		request, err := http.NewRequestWithContext(t.ctx, http.MethodGet, server.url+path, nil)
		if err != nil {
			return nil, err
		}
		if err := process.waitUntil(t.ctx, func() error { return server.send(request) }); err != nil {
			return nil, err
		}
	}
	return server, nil
}

func (s *apiServer) send(request *http.Request) error {
	request.Header.Set("Authorization", "Bearer "+adminToken)
	_, err := fetch(s.client, request)
	return err
}
