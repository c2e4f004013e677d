package shard

import "github.com/quorate/quorate/ledger/internal/wire"

// The ledger formats. A shard applies commands by the rules of its format, which [Format] can only
// raise. Replicas stop if they apply an entry differently. Any change to task.Tasks.Apply or
// control.Control.Apply, and any new kind of command, row or record, must therefore be gated on a format:
//
//	if t.journal.Rules >= shard.Format2 { new behavior } else { old behavior, kept forever }
//
// A node proposes a format once every member supports it. It proposes commands of that format once
// every shard has adopted it.
const (
	Format1   = 1       // tasks, transactions and membership
	Format2   = 2       // adds tokens, reservations, handoffs, gates and more
	Format3   = 3       // effects are repeated only on evidence; adds the payload store
	Format4   = 4       // lost history is reconciled across shards; keys outlive pruned tasks
	Format5   = 5       // undo steps and dead letters; a retry acts on the workflow
	Format6   = 6       // a workflow outlasts an outage
	Format7   = 7       // a wrong clock or a repeated request shortens no promised lease
	Format8   = 8       // a restore's doubt follows an effect's creator; a repeated retry request applies once
	Format9   = 9       // the format of version 0.6.0
	FormatNow = Format9 // the newest format that this package supports
)

// Format sets the ledger format for the shard's subsequent commands. It applies to task shards and
// the control shard.
type Format struct{ Version uint8 }

func (c *Format) read(r *wire.Reader) {
	// A replica that does not support the format must stop, or it would diverge.
	if c.Version = r.U8(); c.Version > FormatNow {
		r.FailNewer("format", c.Version, FormatNow)
	}
}

// AuditFormat sets the version of the shard's subsequent audit records. Logs that predate version 2
// lack this command, so replaying them reproduces their original records. A leader proposes it when
// its shard is below [AuditFormatNow]. It applies to task shards and the control shard.
type AuditFormat struct{ Version uint8 }

// AuditFormatNow is the newest record version that this package writes.
const AuditFormatNow = wire.RecordVersion2

func (c *AuditFormat) read(r *wire.Reader) {
	// A replica that does not support the version must stop, or it would diverge.
	if c.Version = r.U8(); c.Version > AuditFormatNow {
		r.FailNewer("audit record version", c.Version, AuditFormatNow)
	}
}
