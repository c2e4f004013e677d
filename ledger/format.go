package ledger

import "fmt"

// The ledger's formats. A shard decides commands by the rules of its format;
// [Format] raises it, and nothing lowers it. Replicas that decided one entry
// differently would stop, so whatever [Tasks.Apply] or [Control.Apply] decides
// anew, and each new kind of command, row or record, counts from a format on:
//
//	if t.journal.rules >= Format2 { the new way } else { the old way, for ever }
//
// A node proposes a format once every member of the cluster can read it, and
// proposes commands of that format once every shard has it (node/internal/route).
const (
	Format1   = 1       // build 5c1d095
	Format2   = 2       // builds 2074e12 and 688a257
	Format3   = 3       // effects are repeated only on evidence
	FormatNow = Format3 // the newest that this package decides by
)

const kindFormat kind = 46

// Format sets the format that a shard decides commands by from here on. It is a
// command of both kinds of shard.
type Format struct{ Version uint8 }

func (*Format) kind() kind { return kindFormat }

// Append implements Command.
func (c *Format) Append(dst []byte) []byte { return append(appendHead(dst, kindFormat), c.Version) }

func (c *Format) read(r *reader) {
	// A replica that does not know the format has to stop: others go on in it.
	if c.Version = r.u8(); c.Version > FormatNow {
		r.fail(fmt.Sprintf("format %d is not known, this build knows up to %d", c.Version, FormatNow))
	}
}

// raise switches the rules; a format that is not newer changes nothing.
func (j *journal) raise(c *Format, index uint64, now int64) Outcome {
	if c.Version <= j.rules {
		return Outcome{Replayed: true}
	}
	j.rules = c.Version
	j.write(&Record{Verb: VerbFormat, Index: index, TimeMillis: now, Detail: fmt.Sprintf("format %d", c.Version)})
	return Outcome{}
}

// early refuses a command that came with a later format than the shard's.
func (j *journal) early(k kind) (Outcome, bool) {
	if since := commands[k].since; since > j.rules {
		return Outcome{Code: UpgradeNotFinished, Detail: fmt.Sprintf("shard %d has format %d, this needs %d", j.shard, j.rules, since)}, true
	}
	return Outcome{}, false
}

// Format is the format that the shard decides commands by.
func (t *Tasks) Format() uint8 { return t.journal.rules }

// Format is the format that the shard decides commands by.
func (c *Control) Format() uint8 { return c.journal.rules }

// rowVersion is the first byte of a checkpoint's rows. Tasks with a transaction have
// another.
const rowVersion = 1

// A checkpoint's meta begins with its version. Version 2 comes with the first
// [AuditFormat]: the version of the audit records follows. Version 3 comes with format 2:
// the shard's format follows as well.
const (
	metaVersion  = 1
	metaVersion2 = 2
	metaVersion3 = 3
)

// formats are the versions of a shard's audit records and of its rules.
type formats struct{ records, rules uint8 }

func (j *journal) appendMetaVersion(dst []byte) []byte {
	switch {
	case j.rules > Format1:
		return append(dst, metaVersion3, j.format, j.rules)
	case j.format == recordVersion1:
		return append(dst, metaVersion)
	}
	return append(dst, metaVersion2, j.format)
}

func readMetaVersion(r *reader) formats {
	f := formats{recordVersion1, Format1}
	v := r.u8()
	if r.err != nil || v == metaVersion {
		return f
	}
	if v > metaVersion3 {
		r.fail(fmt.Sprintf("version %d is not known", v))
		return f
	}
	f.records = r.u8()
	if r.err == nil && (f.records > AuditFormatNow || f.records == 0 || f.records == recordVersion1 && v == metaVersion2) {
		r.fail(fmt.Sprintf("audit records of version %d are not known", f.records))
	}
	if v == metaVersion3 {
		if f.rules = r.u8(); r.err == nil && (f.rules <= Format1 || f.rules > FormatNow) {
			r.fail(fmt.Sprintf("format %d is not known, this build knows up to %d", f.rules, FormatNow))
		}
	}
	return f
}
