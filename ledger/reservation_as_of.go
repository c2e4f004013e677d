package ledger

// UnreserveAsOf releases a reservation unless it was requested or transferred after log index AsOf.
type UnreserveAsOf struct {
	ID         TaskID
	AsOf       uint64
	Epoch      uint64 // if not 0, the reservation must also have this epoch
	By, Reason string
}

func (*UnreserveAsOf) kind() kind { return kindUnreserveAsOf }

// Append implements Command.
func (c *UnreserveAsOf) Append(dst []byte) []byte {
	dst = appendUint(appendUint(append(appendHead(dst, kindUnreserveAsOf), c.ID[:]...), c.AsOf), c.Epoch)
	return appendString(appendString(dst, c.By), c.Reason)
}

func (c *UnreserveAsOf) read(r *reader) {
	r.fixed(c.ID[:])
	c.AsOf, c.Epoch, c.By, c.Reason = r.uint(), r.uint(), r.string(), r.text()
}

func (t *Tasks) unreserveAsOf(c *UnreserveAsOf) Outcome {
	if b := t.booked.byID[c.ID]; b != nil && (b.revision > c.AsOf || c.Epoch != 0 && c.Epoch != b.Epoch) {
		return Outcome{Replayed: true}
	}
	return t.unreserve(&Unreserve{IDs: []TaskID{c.ID}, By: c.By, Reason: c.Reason})
}

// reviseBooking notes that the current command requests or transfers b.
func (t *Tasks) reviseBooking(b *booking) {
	if revision := t.journal.revision(t.index); revision != b.revision {
		b.revision = revision
		t.touchBooking(b)
	}
}
