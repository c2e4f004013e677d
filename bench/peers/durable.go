package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
)

// durableDriver is the TypeScript program that starts one system, runs its handlers and measures
// it. The path is relative to the repository's root, like the default of -quorate.
const durableDriver = "bench/durable/src/main.ts"

const durableAbout = "tasks of 10 steps with 128-byte values in a closed loop, then the latencies of an idle system; handlers and load in one Node.js process"

var durableWorkload = Workload{
	Name:    "durable",
	About:   "one node; " + durableAbout,
	Quorate: durableContender("quorate", "one node; fsync before each acknowledgement; tokens are kept in memory until their step is saved"),
	Peers: []Contender{
		durableContender("dbos", "one PostgreSQL server with fsync and synchronous_commit on; never suspends; commits each token"),
		durableContender("restate", "one node; fsync of its log before each acknowledgement; commits each token"),
	},
}

var replicatedWorkload = Workload{
	Name:    "durable-replicated",
	About:   "three nodes; " + durableAbout,
	Quorate: durableContender("quorate", "three replicas; fsync on two before each acknowledgement", "--replicas=3"),
	Peers: []Contender{
		durableContender("dbos", "a PostgreSQL primary and two standbys; fsync on the primary and one standby (ANY 1)", "--replicas=3"),
		durableContender("restate", "three nodes with a replication of 2; fsync on two before each acknowledgement", "--replicas=3"),
	},
}

const waitingTasks = "--waiting=100000"

var waitingWorkload = Workload{
	Name:    "durable-waiting",
	About:   "one node with 100,000 tasks that sleep for a day; the server's proportional set size and the worker's live heap",
	Quorate: durableContender("quorate", "the tasks are suspended", waitingTasks),
	Peers: []Contender{
		durableContender("dbos", "the workflows stay in the worker; the server is all of PostgreSQL's processes", waitingTasks),
		durableContender("restate", "the invocations are suspended; the server includes RocksDB's memtables and cache", waitingTasks),
	},
}

const messageKeys = "--keys=256"

var keyedWorkload = Workload{
	Name:    "durable-keyed",
	About:   "one node; 256 keys, each with a closed loop of 128-byte messages that change its state; handlers and load in one Node.js process",
	Quorate: durableContender("quorate", "a run takes all waiting messages; every message has an idempotency key", messageKeys),
	Peers: []Contender{
		durableContender("restate", "a virtual object; one invocation for each message; no idempotency keys", messageKeys),
	},
}

func durableContender(system, note string, args ...string) Contender {
	return Contender{
		Name: system, Note: note,
		Run: func(ctx context.Context, o Options) ([]Value, error) {
			return runDriver(ctx, o, durableDriver, system, args)
		},
		Missing: func() error { return driverMissing(system) },
	}
}

func driverMissing(system string) error {
	if system != "dbos" {
		return nil
	}
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	if _, err := exec.LookPath("postgres"); err != nil && len(debian) == 0 {
		return fmt.Errorf("PostgreSQL is %w", errNotInstalled)
	}
	return nil
}
