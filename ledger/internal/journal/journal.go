package journal

import (
	"crypto/sha256"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Journal appends records to a shard's audit log. In version 1, Buf always starts with the previous
// record's hash, so a record can be hashed and written without a copy.
type Journal struct {
	Caller        shard.Principal // of the current Attributed command
	Shard         uint32
	RecordVersion uint8 // record version to write
	Rules         uint8 // the shard's ledger format; see Format
	Head          shard.Head
	Buf           []byte
	Sink          func([]byte)
}

func New(shardID uint32, sink func([]byte)) Journal {
	j := Journal{Shard: shardID, Sink: sink}
	j.Restore(Formats{wire.RecordVersion1, shard.Format1}, shard.NewChain(shardID))
	return j
}

func (j *Journal) Restore(f Formats, h shard.Head) {
	j.RecordVersion, j.Rules, j.Head = f.Records, f.Rules, h
	j.Buf = append(j.Buf[:0], h.Hash[:]...)
}

// Write assigns the next sequence number to r and appends it.
func (j *Journal) Write(r *shard.Record) {
	j.Head.Seq++
	r.Shard, r.Seq = j.Shard, j.Head.Seq
	if j.RecordVersion != wire.RecordVersion1 {
		if r.Token == "" && r.Actor == j.Caller.Name {
			r.Token = j.Caller.Token
			if creators := j.Caller.Creators; len(creators) > 0 {
				p := shard.Provenance{Creators: creators}
				if r.Verb == shard.VerbBudgetOverride {
					p.Customer = shard.DecodeProvenance([]byte(r.Provenance)).Customer
				}
				r.Provenance = string(p.Encode())
			}
		}
		old, next := r.Old, r.New
		BoundRecord(r)
		if r.Object != "" && j.Rules >= shard.Format9 {
			r.Old, r.New = boundValue(old), boundValue(next)
		}
		j.Chain(r.Append(j.Buf[:0]))
		return
	}
	j.Buf = r.AppendV1(j.Buf[:wire.HashSize])
	j.Head.Hash = sha256.Sum256(j.Buf)
	j.Buf = append(j.Buf, j.Head.Hash[:]...)
	j.Sink(j.Buf[wire.HashSize:])
	copy(j.Buf, j.Head.Hash[:])
}

// Chain appends a version 2 record that was encoded in j.Buf.
func (j *Journal) Chain(body []byte) {
	j.Buf = body
	j.Head.Hash = wire.RunningSum(&j.Head.Hash, body)
	j.Sink(body)
}

func (j *Journal) RecordText(s string) string {
	if j.RecordVersion == wire.RecordVersion1 { // version 1 does not redact
		return wire.Cut(s, wire.MaxDetailBytes)
	}
	return wire.Cut(shard.Redact(s), wire.MaxDetailBytes)
}

// BoundRecord truncates a record's fields to their limits and redacts secrets in its free text.
func BoundRecord(r *shard.Record) {
	for _, s := range [...]*string{&r.Verb, &r.Token, &r.Object, &r.Fleet, &r.Agent, &r.Actor, &r.Approver, &r.Session, &r.StolenFrom} {
		if len(*s) > wire.MaxNameBytes {
			*s = wire.Cut(*s, wire.MaxNameBytes)
		}
	}
	r.Capability = wire.Cut(r.Capability, wire.MaxCapabilityBytes)
	r.Classification = wire.Cut(r.Classification, wire.MaxClassificationBytes)
	r.Pack = wire.Cut(r.Pack, wire.MaxPackBytes)
	r.Provenance = r.Provenance[:min(len(r.Provenance), wire.MaxValueBytes)]
	if r.Object != "" {
		r.Old, r.New = wire.Cut(shard.Redact(r.Old), wire.MaxValueBytes), wire.Cut(shard.Redact(r.New), wire.MaxValueBytes)
	}
	if r.Evidence != "" {
		r.Evidence = wire.Cut(shard.Redact(r.Evidence), wire.MaxEvidenceBytes)
	}
	if r.Detail != "" {
		r.Detail = wire.Cut(shard.Redact(r.Detail), 2*wire.MaxDetailBytes)
	}
	if len(r.Regulations) > wire.MaxRegulations {
		r.Regulations = r.Regulations[:wire.MaxRegulations]
	}
	for i, s := range r.Regulations {
		if len(s) > wire.MaxRegulationBytes {
			r.Regulations = append([]string(nil), r.Regulations...) // copy: the caller owns the slice
			r.Regulations[i] = wire.Cut(s, wire.MaxRegulationBytes)
		}
	}
}
