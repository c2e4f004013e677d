package journal

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// RaiseFormat raises the shard's format. An equal or older format is a no-op.
func (j *Journal) RaiseFormat(c *shard.Format, index uint64, now int64) shard.Outcome {
	if c.Version <= j.Rules {
		return shard.Outcome{Replayed: true}
	}
	j.Rules = c.Version
	j.Write(&shard.Record{Verb: shard.VerbFormat, Index: index, TimeMillis: now, Detail: fmt.Sprintf("format %d", c.Version)})
	return shard.Outcome{}
}

// RejectNewerFormat rejects a command kind that requires a newer format than the shard's.
func (j *Journal) RejectNewerFormat(k wire.Kind) (shard.Outcome, bool) {
	if since := wire.Kinds[k].Since; since > j.Rules {
		return shard.Outcome{Code: shard.UpgradeNotFinished, Detail: fmt.Sprintf("shard %d uses ledger format %d, but the command requires format %d", j.Shard, j.Rules, since)}, true
	}
	return shard.Outcome{}, false
}

// SetRecordVersion raises the record version. An equal or older version is a no-op.
func (j *Journal) SetRecordVersion(c *shard.AuditFormat, index uint64, now int64) shard.Outcome {
	if c.Version <= j.RecordVersion {
		return shard.Outcome{Replayed: true}
	}
	j.RecordVersion = c.Version
	j.Write(&shard.Record{Verb: shard.VerbAuditFormat, Index: index, TimeMillis: now, Detail: fmt.Sprintf("version %d", c.Version)})
	return shard.Outcome{}
}

// Revision returns the revision that the command at index assigns: 0 before Format3.
func (j *Journal) Revision(index uint64) uint64 {
	if j.Rules < shard.Format3 {
		return 0
	}
	return index
}

// Checkpoint metadata starts with its version. Version 2, used after the first [shard.AuditFormat], adds
// the audit record version. Version 3, used since format 2, also adds the ledger format.
const (
	metaVersion  = 1
	MetaVersion2 = 2
	MetaVersion3 = 3
)

// Formats holds a shard's audit record version and ledger format.
type Formats struct{ Records, Rules uint8 }

func (j *Journal) AppendMetaVersion(dst []byte) []byte {
	switch {
	case j.Rules > shard.Format1:
		return append(dst, MetaVersion3, j.RecordVersion, j.Rules)
	case j.RecordVersion == wire.RecordVersion1:
		return append(dst, metaVersion)
	}
	return append(dst, MetaVersion2, j.RecordVersion)
}

func ReadMetaVersion(r *wire.Reader) Formats {
	f := Formats{wire.RecordVersion1, shard.Format1}
	v := r.U8()
	if r.Err != nil || v == metaVersion {
		return f
	}
	if v > MetaVersion3 {
		r.FailNewer("version", v, MetaVersion3)
		return f
	}
	f.Records = r.U8()
	if f.Records > shard.AuditFormatNow {
		r.FailNewer("audit record version", f.Records, shard.AuditFormatNow)
	}
	if r.Err == nil && (f.Records == 0 || f.Records == wire.RecordVersion1 && v == MetaVersion2) {
		r.Fail(fmt.Sprintf("audit records of version %d are not known", f.Records))
	}
	if v == MetaVersion3 {
		f.Rules = r.U8()
		if f.Rules > shard.FormatNow {
			r.FailNewer("format", f.Rules, shard.FormatNow)
		}
		if r.Err == nil && f.Rules <= shard.Format1 {
			r.Fail(fmt.Sprintf("format %d is not known, this build knows up to %d", f.Rules, shard.FormatNow))
		}
	}
	return f
}
