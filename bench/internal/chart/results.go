package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/bench/internal/harness"
)

// A key identifies a result.
type key struct {
	Workload string `json:"workload"`
	Metric   string `json:"metric"`
	Peer     string `json:"peer"`
}

// A result is one line of the output of bench/peers.
type result struct {
	key
	Better      string    `json:"better"`
	QuorateRuns []float64 `json:"quorate_runs"`
	PeerRuns    []float64 `json:"peer_runs"`
}

// A comparison selects a result and labels it.
type comparison struct {
	key
	measurement, peerName string
}

// published lists the comparisons of the summary, in order.
var published = []comparison{
	{key{"fleet", "4 KiB, prose and code", "nats-always"}, "Fleet, tasks/s", "JetStream with fsync"},
	{key{"fleet", "4 KiB, prose and code", "nats-default"}, "Fleet, tasks/s", "JetStream without fsync"},
	{key{"fleet", "64 KiB, prose and code", "nats-default"}, "64 KiB of text, tasks/s", "JetStream without fsync"},
	{key{"fleet", "64 KiB, random words", "nats-default"}, "64 KiB of words, tasks/s", "JetStream without fsync"},
	{key{"lifecycle", "saturated", "nats-always"}, "Batches, tasks/s", "JetStream with fsync"},
	{key{"lifecycle", "saturated", "nats-default"}, "Batches, tasks/s", "JetStream without fsync"},
	{key{"lifecycle", "p50 at 2000/s", "nats-always"}, "Median latency, ms", "JetStream with fsync"},
	{key{"lifecycle", "p50 at 2000/s", "nats-default"}, "Median latency, ms", "JetStream without fsync"},
	{key{"lifecycle", "p99 at 2000/s", "nats-always"}, "p99 latency, ms", "JetStream with fsync"},
	{key{"lifecycle", "p99 at 2000/s", "nats-default"}, "p99 latency, ms", "JetStream without fsync"},
	{key{"backlog", "restart to first task", "nats-default"}, "Backlog, ms to restart", "JetStream without fsync"},
	{key{"backlog", "peak memory", "nats-default"}, "Backlog, peak MiB", "JetStream without fsync"},
	{key{"backlog", "peak after restart", "nats-default"}, "Backlog, peak MiB in a restart", "JetStream without fsync"},
	{key{"backlog", "added memory", "nats-default"}, "Backlog, added MiB", "JetStream without fsync"},
	{key{"durable-replicated", "steps", "restate"}, "Durable steps/s", "Restate"},
	{key{"durable-replicated", "steps", "dbos"}, "Durable steps/s", "DBOS"},
	{key{"durable-keyed", "each awaited", "restate"}, "Keyed messages/s", "Restate"},
	{key{"sdk", "TypeScript submit", "bullmq"}, "TypeScript submitter, tasks/s", "BullMQ"},
	{key{"sdk", "TypeScript work", "bullmq"}, "TypeScript worker, tasks/s", "BullMQ"},
	{key{"sdk", "Python submit", "celery-threads"}, "Python submitter, tasks/s", "Celery"},
	{key{"sdk", "Python work", "celery-threads"}, "Python worker, tasks/s", "Celery"},
	{key{"sites", "backlog", "nats-always"}, "Site, uploads/s", "NATS leaf node"},
	{key{"sites-bytes", "upload, one at a time", "nats-default"}, "Site, bytes per single upload", "NATS leaf node"},
	{key{"sites-bytes", "idle, with headers", "nats-default"}, "Idle site, KB a day", "NATS leaf node"},
	{key{"sched", "submit from outside: 1", "xsync"}, "Scheduler, ns per submission", "xsync"},
}

// A spread summarizes the rounds of a measurement.
type spread struct{ min, median, max float64 }

func spreadOf(values []float64) spread {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return spread{sorted[0], (sorted[(n-1)/2] + sorted[n/2]) / 2, sorted[n-1]}
}

// A row is a comparison with its figures.
type row struct {
	comparison
	quorate, peer spread
	advantage     spread // ratios of the paired rounds; above 1 if Quorate is better
}

func (r result) check() error {
	switch {
	case len(r.QuorateRuns) == 0 || len(r.QuorateRuns) != len(r.PeerRuns):
		return errors.New("no paired rounds; expected the output of bench-peers -json")
	case r.Better != "higher" && r.Better != "lower":
		return fmt.Errorf("better is %q; expected higher or lower", r.Better)
	case min(slices.Min(r.QuorateRuns), slices.Min(r.PeerRuns)) <= 0:
		return errors.New("a round has no positive value; repeat the measurement")
	}
	return nil
}

func (r result) advantage() spread {
	ratios := make([]float64, len(r.PeerRuns))
	for i := range ratios {
		ratios[i] = r.QuorateRuns[i] / r.PeerRuns[i]
		if r.Better == "lower" {
			ratios[i] = 1 / ratios[i]
		}
	}
	return spreadOf(ratios)
}

// readRows returns a row for each comparison. Each must have exactly one result, so that the summary can neither omit
// a comparison nor choose among runs.
func readRows(files []string, comparisons []comparison) ([]row, error) {
	results := map[key][]result{}
	for _, file := range files {
		lines, err := harness.ReadLines(file, result.check)
		if err != nil {
			return nil, err
		}
		for _, r := range lines {
			results[r.key] = append(results[r.key], r)
		}
	}
	var rows []row
	for _, c := range comparisons {
		found := results[c.key]
		if len(found) != 1 {
			return nil, fmt.Errorf("workload %s has %d results for %q against %s; expected one", c.Workload, len(found), c.Metric, c.Peer)
		}
		r := found[0]
		rows = append(rows, row{c, spreadOf(r.QuorateRuns), spreadOf(r.PeerRuns), r.advantage()})
	}
	return rows, nil
}
