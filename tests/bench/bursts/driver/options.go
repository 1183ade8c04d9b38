package main

import (
	"flag"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// options holds the paths that the script `run` passes as flags, and the user's environment variables.
type options struct {
	quorateBinary   string
	etcdBinary      string
	apiServerBinary string
	certificates    certificates

	cases      []burstCase
	systems    []system
	trialLimit time.Duration
	keepsData  bool
}

func parseOptions() (*options, error) {
	options := &options{trialLimit: 120 * time.Second, keepsData: os.Getenv("KEEP") != ""}
	flag.StringVar(&options.quorateBinary, "quorate", "", "the binary under test")
	flag.StringVar(&options.etcdBinary, "etcd", "", "etcd's binary")
	flag.StringVar(&options.apiServerBinary, "kube-apiserver", "", "the binary of Kubernetes' API server")
	flag.StringVar(&options.certificates.folder, "tls", "", "a folder with ca.pem, server.pem and server-key.pem")
	flag.Parse()

	var err error
	options.cases, err = selectBy("CASES", allCases, func(burst burstCase) string { return burst.name })
	if err != nil {
		return nil, err
	}
	options.systems, err = selectBy("SYSTEMS", allSystems, func(system system) string { return system.name })
	if err != nil {
		return nil, err
	}
	if seconds := os.Getenv("TRIAL_SECONDS"); seconds != "" {
		options.trialLimit, err = time.ParseDuration(seconds + "s")
		if err != nil || options.trialLimit <= 0 {
			return nil, fmt.Errorf("TRIAL_SECONDS must be a positive number, not %q", seconds)
		}
	}
	return options, nil
}

// selectBy returns the items whose names match a shell pattern in the environment variable, or all if it is empty.
func selectBy[Item any](variable string, items []Item, nameOf func(Item) string) ([]Item, error) {
	patterns := strings.Fields(os.Getenv(variable))
	if len(patterns) == 0 {
		return items, nil
	}

	var names []string
	for _, item := range items {
		names = append(names, nameOf(item))
	}
	for _, pattern := range patterns {
		if !slices.ContainsFunc(names, func(name string) bool { return matches(pattern, name) }) {
			return nil, fmt.Errorf("%s: %q matches none of: %s", variable, pattern, strings.Join(names, " "))
		}
	}

	var selected []Item
	for _, item := range items {
		if slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, nameOf(item)) }) {
			selected = append(selected, item)
		}
	}
	return selected, nil
}

func matches(pattern, name string) bool {
	matched, err := path.Match(pattern, name)
	return err == nil && matched
}
