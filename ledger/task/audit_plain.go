package task

import (
	"encoding/binary"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Most audit records are submissions and completions of plain tasks. The functions below encode
// those two records directly, at a third of the cost of building a [shard.Record]. The bytes are
// identical to those from [shard.Record.Append].

// plain reports whether a task's records can use the fast path, which needs only the entry and the
// command.
func (t *Tasks) plain(e *entry) bool {
	return e.x == nil && e.flags&flagRelated == 0 && t.journal.RecordVersion == wire.RecordVersion2 && t.origin.IsZero()
}

// recordSubmit records the submission of a plain task.
func (t *Tasks) recordSubmit(e *entry, v *specView) {
	by, mask := v.by, uint64(wire.MaskFleet|wire.MaskCapability)
	token, _ := splitProvenance(v.provenance)
	if len(token) > 0 {
		mask |= wire.MaskToken
	}
	if v.inherits() {
		mask |= wire.MaskProvenance
	}
	if len(by) > 0 {
		mask |= wire.MaskActor
	}
	if e.request != [32]byte{} {
		mask |= wire.MaskRequest
	}
	b := t.plainHead(e, 0, shard.VerbSubmit, mask)
	b = append(b, e.class.text...)
	if len(by) > 0 {
		b = wire.AppendBytes(b, by)
	}
	if e.request != [32]byte{} {
		b = append(b, e.request[:]...)
	}
	if len(token) > 0 {
		b = wire.AppendBytes(b, token)
	}
	if v.inherits() {
		b = wire.AppendBytes(b, v.provenance)
	}
	t.journal.Chain(b)
}

// recordComplete records the completion of a plain task.
func (t *Tasks) recordComplete(e *entry, from shard.State, c *Complete) {
	mask := uint64(wire.MaskFleet | wire.MaskCapability | wire.MaskAgent)
	numbers := [...]uint64{c.Epoch, uint64(e.attempts), wire.Zigzag(c.AssignedMillis), wire.Zigzag(c.StartedMillis)}
	for i, v := range numbers {
		if v != 0 {
			mask |= wire.MaskEpoch << i
		}
	}
	stolen := wire.Cut(c.StolenFrom, wire.MaxNameBytes)
	if c.Node != "" {
		mask |= wire.MaskActor
	}
	if stolen != "" {
		mask |= wire.MaskStolenFrom
	}
	if len(c.Result) > 0 {
		mask |= wire.MaskResult
	}
	b := t.plainHead(e, from, shard.VerbComplete, mask)
	for _, v := range numbers {
		if v != 0 {
			b = wire.AppendUint(b, v)
		}
	}
	b = append(b, e.class.text...)
	b = wire.AppendString(b, c.Agent)
	if c.Node != "" {
		b = wire.AppendString(b, c.Node)
	}
	if stolen != "" {
		b = wire.AppendString(b, stolen)
	}
	if len(c.Result) > 0 {
		h := wire.Digest(c.Result)
		b = append(b, h[:]...)
	}
	t.journal.Chain(b)
}

// plainHead encodes the next record's header into the journal's buffer.
func (t *Tasks) plainHead(e *entry, from shard.State, verb string, mask uint64) []byte {
	j := &t.journal
	j.Head.Seq++
	b := append(j.Buf[:0], wire.RecordVersion2)
	b = binary.BigEndian.AppendUint32(b, j.Shard)
	b = binary.BigEndian.AppendUint64(b, j.Head.Seq)
	b = binary.BigEndian.AppendUint64(b, t.index)
	b = binary.BigEndian.AppendUint64(b, uint64(t.now))
	b = append(b, e.id[:]...)
	b = append(b, uint8(e.guarantee), uint8(from), uint8(e.state), uint8(shard.OK), uint8(len(verb)))
	return wire.AppendUint(append(b, verb...), mask)
}
