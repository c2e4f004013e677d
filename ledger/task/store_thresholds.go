package task

import "github.com/quorate/quorate/ledger/shard"

// thresholds holds the sizes that a simulation lowers, so that a small workload reaches the code of a large one. Each
// field replaces the package-level value of its name, unless it is 0. All are 0 in production.
//
// Only storedPayloadBytes changes rows and digests, and must be equal on all replicas.
type thresholds struct {
	storedPayloadBytes int // for a task's own fields; a file's step relies on the standard size

	minUncoveredStubs, minRowStubs, stubRowBytes, maxStubRun int
	blockTasks, scanTasks, stepPageReads                     int
	renewalEvictions, renewalStepRows, reclaimBytes          int
}

// thresholdsOf returns the thresholds that a simulation has attached to a shard's storage.
func thresholdsOf(cold shard.Cold) thresholds {
	simulated, ok := cold.(interface{ Threshold(name string) int })
	if !ok {
		return thresholds{}
	}
	return thresholds{
		storedPayloadBytes: simulated.Threshold("storedPayloadBytes"),
		minUncoveredStubs:  simulated.Threshold("minUncoveredStubs"),
		minRowStubs:        simulated.Threshold("minRowStubs"),
		stubRowBytes:       simulated.Threshold("stubRowBytes"),
		maxStubRun:         simulated.Threshold("maxStubRun"),
		blockTasks:         simulated.Threshold("blockTasks"),
		scanTasks:          simulated.Threshold("scanTasks"),
		stepPageReads:      simulated.Threshold("stepPageReads"),
		renewalEvictions:   simulated.Threshold("renewalEvictions"),
		renewalStepRows:    simulated.Threshold("renewalStepRows"),
		reclaimBytes:       simulated.Threshold("reclaimBytes"),
	}
}
