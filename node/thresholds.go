package node

import (
	"cmp"

	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/raftstore"
)

// lowerThresholds applies a simulation's thresholds to the store's settings. Its disk tells the store the others.
func lowerThresholds(sc *raftstore.Config, low testhook.Thresholds) {
	sc.MaxBatchCommands = cmp.Or(low["MaxBatchCommands"], sc.MaxBatchCommands)
	sc.MaxBatchBytes = cmp.Or(low["MaxBatchBytes"], sc.MaxBatchBytes)
	sc.CheckpointBytes = cmp.Or(int64(low["CheckpointBytes"]), sc.CheckpointBytes)
	sc.CheckpointMinBytes = cmp.Or(int64(low["CheckpointMinBytes"]), sc.CheckpointMinBytes)
	sc.LogRetainBytes = cmp.Or(int64(low["LogRetainBytes"]), sc.LogRetainBytes)
	sc.LogSegmentBytes = cmp.Or(int64(low["LogSegmentBytes"]), sc.LogSegmentBytes)
	sc.JournalSegmentBytes = cmp.Or(int64(low["JournalSegmentBytes"]), sc.JournalSegmentBytes)
}
