package task

import (
	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/shard"
)

// applyContext is the state that the core and its components share; see components.go. It owns the position in the
// log, ledger time and the audit log, and needs nothing else. [Tasks] embeds it, and a component embeds a pointer to it.
// It must never refer to a task, because that would let every component reach the tasks.
type applyContext struct {
	shard uint32
	cold  shard.Cold // the latest checkpoint

	now   int64  // ledger time
	index uint64 // index of the log entry being applied
	term  uint64 // raft term of that entry

	journal journal.Journal
	rec     shard.Record // the audit record that is being written
	changes uint64       // see Tasks.Changed
}

// recordText prepares free text for a record's Detail. It redacts before truncating, because a truncated
// secret might not be detected.
func (c *applyContext) recordText(s string) string { return c.journal.RecordText(s) }
