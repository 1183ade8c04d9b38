package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
)

// certificates names the files that the script `run` has created.
type certificates struct {
	folder string
}

func (c certificates) server() string {
	return filepath.Join(c.folder, "server.pem")
}

func (c certificates) serverKey() string {
	return filepath.Join(c.folder, "server-key.pem")
}

// clientConfig trusts the server's certificate. It has no session cache, so each connection makes a full handshake.
func (c certificates) clientConfig() (*tls.Config, error) {
	path := filepath.Join(c.folder, "ca.pem")
	authority, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authority) {
		return nil, fmt.Errorf("%s has no certificate", path)
	}
	return &tls.Config{RootCAs: roots}, nil
}
