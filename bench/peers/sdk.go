package main

import "context"

// sdkDriver is the TypeScript program that starts one system's server, submitter and worker, and measures them.
const sdkDriver = "bench/sdk/src/main.ts"

const (
	sdkRedisNote  = "one Redis with appendfsync always; stores results"
	sdkCeleryNote = sdkRedisNote + "; late acknowledgements; unlimited prefetch; "
)

var sdkWorkload = Workload{
	Name:    "sdk",
	About:   "one process submits tasks of 1 KiB, then another works them off with 64 slots and an empty handler; CPU is the client's",
	Quorate: Contender{Name: "quorate", Note: "one node; fsync before each acknowledgement", Run: runSDKs("python", "typescript")},
	Peers: []Contender{
		sdkPeer("bullmq", sdkRedisNote),
		sdkPeer("celery-threads", sdkCeleryNote+"64 threads"),
		sdkPeer("celery-prefork", sdkCeleryNote+"the default pool, with one process per core"),
	},
}

func sdkPeer(system, note string) Contender {
	return Contender{Name: system, Note: note, Run: runSDKs(system), Missing: redisMissing}
}

// runSDKs returns a function that measures each of the driver's named systems once.
func runSDKs(systems ...string) func(context.Context, Options) ([]Value, error) {
	return func(ctx context.Context, o Options) ([]Value, error) {
		var all []Value
		for _, system := range systems {
			values, err := runDriver(ctx, o, sdkDriver, system, nil)
			if err != nil {
				return nil, err
			}
			all = append(all, values...)
		}
		return all, nil
	}
}
