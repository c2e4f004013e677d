package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Ruled records the rule packs' verdict on an intent in a task shard's audit log. The intent need
// not have become a task. Nodes also use Ruled to record the candidate agents for some leases;
// Packs then holds a name that no pack can have.
type Ruled struct {
	ID             shard.TaskID // the intent's task ID, even if no task was created
	Fleet          string
	Capability     string
	Guarantee      shard.Guarantee
	By             string     // the caller
	Code           shard.Code // OK, or ComplianceRefused
	Packs          string     // evaluated packs, as comma-separated id@version
	Detail         string
	Evidence       string // digests
	Regulations    []string
	Classification string
	RequestHash    [32]byte
	Provenance     []byte // of a refused intent; since format 4
}

// Append implements Command.
func (c *Ruled) Append(dst []byte) []byte {
	dst = append(wire.AppendHead(dst, kindRuled), c.ID[:]...)
	dst = wire.AppendString(wire.AppendString(dst, c.Fleet), c.Capability)
	dst = wire.AppendString(append(dst, uint8(c.Guarantee)), c.By)
	dst = wire.AppendString(append(dst, uint8(c.Code)), c.Packs)
	dst = wire.AppendString(wire.AppendString(dst, c.Detail), c.Evidence)
	dst = wire.AppendString(wire.AppendStrings(dst, c.Regulations), c.Classification)
	dst = append(dst, c.RequestHash[:]...)
	if len(c.Provenance) > 0 {
		dst = wire.AppendBytes(dst, c.Provenance)
	}
	return dst
}

func (c *Ruled) read(r *wire.Reader) {
	r.Fixed(c.ID[:])
	c.Fleet, c.Capability = r.Str(), r.Str()
	c.Guarantee, c.By = shard.Guarantee(r.U8()), r.Str()
	c.Code, c.Packs = shard.Code(r.U8()), r.Str()
	c.Detail, c.Evidence = r.Str(), r.Str()
	c.Regulations, c.Classification = wire.ReadStrings(r), r.Str()
	r.Fixed(c.RequestHash[:])
	if r.Err == nil && len(r.Rest()) > 0 {
		if c.Provenance = r.Bytes(); len(c.Provenance) == 0 {
			r.Fail("empty provenance")
		}
	}
}

func (t *Tasks) ruled(c *Ruled) shard.Outcome {
	switch {
	case c.Code != shard.OK && c.Code != shard.ComplianceRefused:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the code is not a valid rule pack decision"}
	case c.Packs == "" || max(len(c.Fleet), len(c.By)) > wire.MaxNameBytes || len(c.Capability) > wire.MaxCapabilityBytes:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the rule pack is missing, or a name is too long"}
	}
	r := &shard.Record{Index: t.index, TimeMillis: t.now, Task: c.ID, Guarantee: c.Guarantee, Code: c.Code, Verb: shard.VerbCompliance,
		Fleet: c.Fleet, Capability: c.Capability, Actor: c.By, RequestDigest: c.RequestHash, Detail: c.Detail,
		Classification: c.Classification, Regulations: c.Regulations, Pack: c.Packs, Evidence: c.Evidence}
	p := shard.DecodeProvenance(c.Provenance)
	r.Token, r.Provenance = p.Token, string(c.Provenance)
	if n := len(p.Ancestors); n > 0 {
		r.Parent = p.Ancestors[n-1]
	}
	t.journal.Write(r)
	return shard.Outcome{ID: c.ID}
}
