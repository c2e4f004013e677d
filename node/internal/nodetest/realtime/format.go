package realtime

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
)

// shardFormat holds a replica's ledger and audit format versions.
type shardFormat struct{ Rules, records uint8 }

// Formats returns the formats of every replica.
func (c *Cluster) Formats() (list []shardFormat) {
	for _, n := range c.Nodes {
		core := CoreOf(n)
		if core == nil {
			continue // a gateway
		}
		core.Control.View(func(l *ledger.Control) { list = append(list, shardFormat{l.Format(), l.AuditVersion()}) })
		for shard := range core.Shards() {
			if m := core.TaskShard(shard); m != nil {
				m.View(func(l *ledger.Tasks) { list = append(list, shardFormat{l.Format(), l.AuditVersion()}) })
			}
		}
	}
	return list
}

// Raised returns an error unless every replica uses the newest formats.
func (c *Cluster) Raised() error {
	list := c.Formats()
	if slices.ContainsFunc(list, func(f shardFormat) bool { return f != shardFormat{ledger.FormatNow, ledger.AuditFormatNow} }) {
		return fmt.Errorf("formats %v", list)
	}
	return nil
}
