package ledger

import (
	"encoding/hex"
	"fmt"
)

const kindClusterRestored kind = 110

// ClusterRestored is the first command in every shard of a cluster restored from a backup or a
// surviving node. It records the new cluster and its members, and revokes all leases of the old
// cluster.
type ClusterRestored struct {
	ClusterID, From [16]byte // IDs of the new and the old cluster
	Name            string
	Shards          uint32
	Members         []Node
	EpochFloor      uint64 // old leases have at most this epoch; new leases have at least this epoch
	Source          string // human-readable description of the backup or surviving node
}

func (*ClusterRestored) kind() kind { return kindClusterRestored }

// Append implements Command.
func (c *ClusterRestored) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindClusterRestored), c.ClusterID[:]...)
	dst = appendString(append(dst, c.From[:]...), c.Name)
	dst = appendUint(dst, uint64(c.Shards))
	dst = appendUint(dst, uint64(len(c.Members)))
	for i := range c.Members {
		dst = c.Members[i].append(dst)
	}
	return appendString(appendUint(dst, c.EpochFloor), c.Source)
}

func (c *ClusterRestored) read(r *reader) {
	r.fixed(c.ClusterID[:])
	r.fixed(c.From[:])
	c.Name, c.Shards = r.string(), r.uint32()
	if n := r.count(minNodeBytes); n > 0 {
		c.Members = make([]Node, n)
	}
	for i := range c.Members {
		c.Members[i].read(r)
	}
	c.EpochFloor, c.Source = r.uint(), r.text()
}

func (c *ClusterRestored) bad() string {
	switch {
	case c.ClusterID == [16]byte{} || c.ClusterID == c.From || c.Name == "" || len(c.Name) > maxNameBytes || len(c.Source) > maxDetailBytes:
		return fmt.Sprintf("a restored cluster requires a new ID, a name of 1 to %d bytes and a source of at most %d bytes", maxNameBytes, maxDetailBytes)
	case len(c.Members) == 0 || len(c.Members) > maxMembers:
		return fmt.Sprintf("the cluster has %d members; it must have 1 to %d", len(c.Members), maxMembers)
	}
	for i := range c.Members {
		if detail := badNode(&c.Members[i]); detail != "" {
			return detail
		}
	}
	return ""
}

func (c *ClusterRestored) detail() string {
	return cut(fmt.Sprintf("from cluster %s, %s; epochs up to %d are over", hex.EncodeToString(c.From[:]), c.Source, c.EpochFloor), maxDetailBytes)
}
