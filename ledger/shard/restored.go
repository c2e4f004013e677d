package shard

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// ClusterRestored is the first command in every shard of a cluster restored from a backup or a
// surviving node. It records the new cluster and its members, and revokes all leases of the old
// cluster. With a zero From, it reports a salvaged log instead: the shard has lost history in the same
// way, but the cluster keeps its ID and members.
//
//codec:text Source
type ClusterRestored struct {
	ClusterID, From [16]byte // IDs of the new and the old cluster
	Name            string
	Shards          uint32
	Members         []Node
	EpochFloor      uint64 // old leases have at most this epoch; new leases have at least this epoch
	Source          string // human-readable description of the backup or surviving node
}

// Problem returns the reason why the command is invalid, or "".
func (c *ClusterRestored) Problem() string {
	switch {
	case c.ClusterID == [16]byte{} || c.ClusterID == c.From || c.Name == "" || len(c.Name) > wire.MaxNameBytes || len(c.Source) > wire.MaxDetailBytes:
		return fmt.Sprintf("a restored cluster requires a new ID, a name of 1 to %d bytes and a source of at most %d bytes", wire.MaxNameBytes, wire.MaxDetailBytes)
	case len(c.Members) == 0 || len(c.Members) > wire.MaxMembers:
		return fmt.Sprintf("the cluster has %d members; it must have 1 to %d", len(c.Members), wire.MaxMembers)
	}
	for i := range c.Members {
		if detail := NodeProblem(&c.Members[i]); detail != "" {
			return detail
		}
	}
	return ""
}

// Salvaged reports whether the command describes a salvaged log instead of a restore.
func (c *ClusterRestored) Salvaged() bool { return c.From == [16]byte{} }

// Loss is a period whose log entries a shard has lost. Since format 4.
type Loss struct {
	FromMillis, ToMillis int64  // FromMillis is the time of the last entry that was kept; 0: none was
	EpochFloor           uint64 // as in ClusterRestored
	Index, Seq           uint64 // the log entry and the audit record that report the loss
	Salvaged             bool   // the cluster kept its ID
}

// LostSince returns the [Loss].FromMillis of a record that reports a loss, or 0 if that is unknown.
func (r *Record) LostSince() (millis int64, ok bool) {
	if r.Verb != VerbClusterRestored || !r.Task.IsZero() {
		return 0, false
	}
	return wire.ParseLossDetail(r.Detail), true
}
