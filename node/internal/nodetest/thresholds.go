package nodetest

import (
	"hash/crc32"
	"math/rand/v2"

	"github.com/quorate/quorate/node/internal/testhook"
)

// threshold is a size in the product, and the values that a seed may give it.
type threshold struct {
	name   string // of the constant or setting
	values []int
	// replicated means that rows and digests depend on it, so that all nodes need the same value.
	replicated bool
}

var thresholds = []threshold{
	// The task ledger: payloads, the backlog and its index, searches and filters.
	{name: "storedPayloadBytes", values: []int{1, 16, 64}, replicated: true},
	{name: "TaskCacheBytes", values: []int{1, 8 << 10}},
	{name: "minUncoveredStubs", values: []int{1, 3}},
	{name: "minRowStubs", values: []int{1, 2}},
	{name: "stubRowBytes", values: []int{1, 200}},
	{name: "maxStubRun", values: []int{4, 8}},
	{name: "blockTasks", values: []int{1, 4}},
	{name: "scanTasks", values: []int{32, 128}},
	{name: "stepPageReads", values: []int{3, 8}}, // a site reads only the first page of a carrier, which has up to two steps
	{name: "renewalEvictions", values: []int{1, 8}},
	{name: "renewalStepRows", values: []int{4, 32}},
	{name: "reclaimBytes", values: []int{1, 4 << 10}},

	// The store: entries, messages, checkpoints, the log's retention and files.
	{name: "MaxBatchCommands", values: []int{1, 3}},
	{name: "MaxBatchBytes", values: []int{256, 2 << 10}},
	{name: "maxAppendBytes", values: []int{512, 4 << 10}},
	{name: "maxApplyBytes", values: []int{1, 2 << 10}},
	{name: "cacheLogBytes", values: []int{2 << 10, 16 << 10}},
	{name: "scanAheadAfter", values: []int{8, 64}},
	{name: "CheckpointBytes", values: []int{32 << 10, 128 << 10}},
	{name: "CheckpointMinBytes", values: []int{1, 8 << 10}},
	{name: "LogRetainBytes", values: []int{4 << 10, 32 << 10}},
	{name: "LogSegmentBytes", values: []int{32 << 10, 128 << 10}},
	{name: "JournalSegmentBytes", values: []int{16 << 10, 64 << 10}},

	// Leases, and messages between nodes.
	{name: "stepSlots", values: []int{1, 4}},
	{name: "arraySlots", values: []int{1, 4}},
	{name: "plainSlots", values: []int{1}},
	{name: "linkedSlots", values: []int{1, 4}},
	{name: "manyLeases", values: []int{1, 4}},
	{name: "MaxRenewals", values: []int{1, 2}},
	{name: "maxGrantsBytes", values: []int{1}},
	{name: "forwardedBytes", values: []int{1, 512}},
}

// maxLogSegmentBytes replaces the default size of a log file. The simulated disk copies a whole file at each sync and
// at each durability check, so larger files only make a seed slower.
const maxLogSegmentBytes = 256 << 10

// drawThresholds returns a node's thresholds for a seed. Every fourth seed keeps the defaults. In the others, each
// threshold of each node is lowered with a probability of two thirds.
func drawThresholds(seed uint64, nodeID string) testhook.Thresholds {
	drawn := testhook.Thresholds{"LogSegmentBytes": maxLogSegmentBytes}
	if seed%4 == 0 {
		return drawn
	}
	ofCluster := rand.New(rand.NewPCG(seed, 1<<32))
	ofNode := rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(nodeID)))))
	for _, t := range thresholds {
		rng := ofNode
		if t.replicated {
			rng = ofCluster
		}
		if rng.IntN(3) > 0 {
			drawn[t.name] = t.values[rng.IntN(len(t.values))]
		}
	}
	return drawn
}
