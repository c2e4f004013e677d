package ledger

import "encoding/binary"

// Most audit records are submissions and completions of plain tasks. This file encodes those two
// records directly, at a third of the cost of building a [Record]. The bytes are identical to those
// from [Record.Append].

// plain reports whether a task's records can use the fast path, which needs only the entry and the
// command.
func (t *Tasks) plain(e *entry) bool {
	return e.x == nil && e.flags&flagRelated == 0 && t.journal.format == recordVersion2
}

// recordSubmit records the submission of a plain task.
func (t *Tasks) recordSubmit(e *entry, by []byte) {
	mask := uint64(maskFleet | maskCapability)
	if len(by) > 0 {
		mask |= maskActor
	}
	if e.request != [32]byte{} {
		mask |= maskRequest
	}
	b := t.plainHead(e, 0, VerbSubmit, mask)
	b = append(b, e.class.text...)
	if len(by) > 0 {
		b = appendBytes(b, by)
	}
	if e.request != [32]byte{} {
		b = append(b, e.request[:]...)
	}
	t.journal.chain(b)
}

// recordComplete records the completion of a plain task.
func (t *Tasks) recordComplete(e *entry, from State, c *Complete) {
	mask := uint64(maskFleet | maskCapability | maskAgent)
	numbers := [...]uint64{c.Epoch, uint64(e.attempts), zigzag(c.AssignedMillis), zigzag(c.StartedMillis)}
	for i, v := range numbers {
		if v != 0 {
			mask |= maskEpoch << i
		}
	}
	stolen := cut(c.StolenFrom, maxNameBytes)
	if c.Node != "" {
		mask |= maskActor
	}
	if stolen != "" {
		mask |= maskStolenFrom
	}
	if len(c.Result) > 0 {
		mask |= maskResult
	}
	b := t.plainHead(e, from, VerbComplete, mask)
	for _, v := range numbers {
		if v != 0 {
			b = appendUint(b, v)
		}
	}
	b = append(b, e.class.text...)
	b = appendString(b, c.Agent)
	if c.Node != "" {
		b = appendString(b, c.Node)
	}
	if stolen != "" {
		b = appendString(b, stolen)
	}
	if len(c.Result) > 0 {
		h := digest(c.Result)
		b = append(b, h[:]...)
	}
	t.journal.chain(b)
}

// plainHead encodes the next record's header into the journal's buffer.
func (t *Tasks) plainHead(e *entry, from State, verb string, mask uint64) []byte {
	j := &t.journal
	j.head.Seq++
	b := append(j.buf[:0], recordVersion2)
	b = binary.BigEndian.AppendUint32(b, j.shard)
	b = binary.BigEndian.AppendUint64(b, j.head.Seq)
	b = binary.BigEndian.AppendUint64(b, t.index)
	b = binary.BigEndian.AppendUint64(b, uint64(t.now))
	b = append(b, e.id[:]...)
	b = append(b, uint8(e.guarantee), uint8(from), uint8(e.state), uint8(OK), uint8(len(verb)))
	return appendUint(append(b, verb...), mask)
}
