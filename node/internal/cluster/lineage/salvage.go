package lineage

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Salvage describes a shard whose log lost acknowledged entries, in a cluster that keeps its ID and members.
type Salvage struct {
	ClusterID     [16]byte
	Shard, Shards uint32 // Shards includes the control shard
	Generations   ledger.Generations
	LastTerm      uint64 // no lost entry had a higher term, and every later leader has one
	Kept          uint64 // index of the last entry that was kept
	Format        uint8  // a ledger format that every member supports
}

// Commands returns the commands that tell the shard of its loss. They must share one log entry, which has the
// current time and precedes every new command. Every ledger format can apply them, and a repetition is harmless.
func (s Salvage) Commands() [][]byte {
	c := ledger.ClusterRestored{ClusterID: s.ClusterID, Name: "salvaged", Shards: s.Shards,
		EpochFloor: (s.LastTerm+1)<<task.EpochTermShift - 1, Source: fmt.Sprintf("log salvaged up to index %d", s.Kept)}
	// Before format 4, the command is rejected unless it has members. A task shard ignores them, but the control shard
	// would replace its own.
	if s.Shard != ledger.ControlShard {
		c.Members = []ledger.Node{{RaftID: 1, NodeID: "unused"}}
	}
	var list [][]byte
	if s.Shard != ledger.ControlShard && len(s.Generations) > 1 { // the lost entries may include a fence
		for _, x := range (&task.Fence{Generations: s.Generations}).InFormat(ledger.Format4) {
			list = append(list, x.Append(nil))
		}
	}
	if s.Shard != ledger.ControlShard && s.Format >= ledger.Format8 { // the lost entries may include the upgrade
		for _, x := range new(task.Fence).InFormat(s.Format) {
			list = append(list, x.Append(nil))
		}
	}
	list = append(list, c.Append(nil))
	if s.Shard != ledger.ControlShard && s.Format >= ledger.Format4 { // older releases cannot decode it
		list = append(list, task.StartVerificationPeriod().Append(nil))
	}
	return list
}

// SalvageSuffix is like [History.Suffix], for the salvages among a shard's losses.
func SalvageSuffix(losses []ledger.Loss, index uint64) string {
	for _, l := range slices.Backward(losses) {
		if l.Salvaged && index >= l.Index {
			return fmt.Sprintf("-%x", l.EpochFloor>>task.EpochTermShift)
		}
	}
	return ""
}
