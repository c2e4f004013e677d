package ledger

import "fmt"

// AuditFormat sets the version of the shard's subsequent audit records. Logs that predate version 2
// lack this command, so replaying them reproduces their original records. A leader proposes it when
// its shard is below [AuditFormatNow]. It applies to task shards and the control shard.
type AuditFormat struct{ Version uint8 }

// AuditFormatNow is the newest record version that this package writes.
const AuditFormatNow = recordVersion2

func (*AuditFormat) kind() kind { return kindAuditFormat }

// Append implements Command.
func (c *AuditFormat) Append(dst []byte) []byte {
	return append(appendHead(dst, kindAuditFormat), c.Version)
}

func (c *AuditFormat) read(r *reader) {
	// A replica that does not support the version must stop, or it would diverge.
	if c.Version = r.u8(); c.Version > AuditFormatNow {
		r.fail(fmt.Sprintf("audit records of version %d are not known", c.Version))
	}
}

// setFormat raises the record version. An equal or older version is a no-op.
func (j *journal) setFormat(c *AuditFormat, index uint64, now int64) Outcome {
	if c.Version <= j.format {
		return Outcome{Replayed: true}
	}
	j.format = c.Version
	j.write(&Record{Verb: VerbAuditFormat, Index: index, TimeMillis: now, Detail: fmt.Sprintf("version %d", c.Version)})
	return Outcome{}
}

// AuditVersion returns the version of the audit records that the shard writes.
func (t *Tasks) AuditVersion() uint8 { return t.journal.format }

// AuditVersion returns the version of the audit records that the shard writes.
func (c *Control) AuditVersion() uint8 { return c.journal.format }
