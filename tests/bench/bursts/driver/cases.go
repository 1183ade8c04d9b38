package main

// burstCase is one load of the matrix.
type burstCase struct {
	name string
	// Prepares the node, measures one burst, and records each of its requests. It returns an error if the preparation
	// or a check of its own fails.
	run     func(*trial) error
	usesTLS bool
	// Whether a node with 256 MiB may reject the request as too large. Such a case sends a single request, so that
	// contention cannot be the cause.
	mayNeverFit bool
}

var allCases = []burstCase{
	{name: "configmaps", run: createConfigMaps},

	{name: "puts", run: putLargeValues(1)},
	{name: "puts-connections", run: putLargeValues(100)},
	{name: "puts-prev-kv", run: replaceLargeValues},
	{name: "puts-txn", run: putBatches},
	{name: "puts-gateway", run: putThroughGateway},
	{name: "delete-huge", run: takeArchive, mayNeverFit: true},
	{name: "goroutines", run: putAndGetInGoroutines},

	{name: "gets", run: getLargeValue},
	{name: "lists", run: listPages},
	{name: "lists-txn", run: listInTransactions},
	{name: "lists-gateway", run: listThroughGateway},
	{name: "list-huge", run: listHugePage, mayNeverFit: true},

	{name: "jobs", run: takeJobsBesideLists},
	{name: "slow-reader", run: listBesideSlowReader},
	{name: "renewals", run: renewDuringUpload},

	{name: "idle-clients", run: putFromIdleClients},
	{name: "watch-streams", run: putBesideWatchStreams},
	{name: "fan-out", run: fanOutLargeEvent},

	{name: "logins", run: logInClients(90, 90)},
	// New clients, because the random backoff of clients that have lost their connection would dominate the time.
	{name: "reconnects", run: logInClients(400, 20), usesTLS: true},
}
