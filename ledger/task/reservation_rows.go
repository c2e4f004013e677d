package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Text returns the reservation's ID as shown to users.
func (r *Reservation) Text() string {
	t := wire.IDText(r.ID)
	t[0] = 'r'
	return string(t[:])
}

// record writes a reservation's audit record. The reserved paths go in Capability rather
// than Detail, because redacting Detail costs ten times as much as the rest of the command.
func (s *reservations) record(verb string, x *Reservation, by, why string, code shard.Code) {
	var buf [256]byte
	b := append(buf[:0], "exclusive:"...)
	if x.Shared {
		b = append(buf[:0], "shared:"...)
	}
	b = append(b, x.Repository...)
	for i := range x.Things {
		if b = append(append(b, ' '), x.Things[i].Name...); len(b) > wire.MaxDetailBytes {
			break
		}
	}
	s.rec = shard.Record{Verb: verb, Index: s.index, TimeMillis: s.now, Fleet: x.Fleet, Capability: wire.Cut(string(b), wire.MaxCapabilityBytes), Agent: x.Agent,
		Actor: by, Session: x.Session, Parent: x.Task, Epoch: x.Epoch, Code: code, Detail: s.recordText(why)}
	if code != shard.OK {
		s.rec.Detail = shard.VerbReserve
	}
	s.journal.Write(&s.rec)
}

// ReservationChanges returns a counter of changes to reservations. Restore resets it.
func (t *Tasks) ReservationChanges() uint64 { return t.booked.changeCount }

// ReservationsEnd returns the next expiry time and the number of reservations.
func (t *Tasks) ReservationsEnd() (millis int64, count int) {
	if len(t.booked.ends) == 0 {
		return 0, 0
	}
	return t.booked.ends[0].EndMillis, len(t.booked.ends)
}

// ReservationCount returns the number of held and queued reservations.
func (t *Tasks) ReservationCount() int { return len(t.booked.byID) }

// ReservationsOfTasks returns the number of reservations that are tied to a task.
func (t *Tasks) ReservationsOfTasks() int { return t.booked.ofTasks }

// Reservation returns a held or queued reservation by ID.
func (t *Tasks) Reservation(id shard.TaskID) (Reservation, bool) {
	if b := t.booked.byID[id]; b != nil {
		return b.Reservation, true
	}
	return Reservation{}, false
}

// ReservationRevision returns the [UnreserveAsOf].AsOf that releases a reservation unless it is requested again.
func (t *Tasks) ReservationRevision(id shard.TaskID) uint64 {
	if b := t.booked.byID[id]; b != nil {
		return b.revision
	}
	return 0
}

// Reservations returns up to limit reservations that match fn and have IDs greater than after, in
// ID order.
func (t *Tasks) Reservations(after shard.TaskID, limit int, fn func(*Reservation) bool) (list []Reservation, more bool) {
	for _, b := range t.booked.ends {
		if b.ID.Compare(after) > 0 && fn(&b.Reservation) {
			list = append(list, b.Reservation)
		}
	}
	slices.SortStableFunc(list, func(a, b Reservation) int { return a.ID.Compare(b.ID) })
	if len(list) > limit {
		return list[:limit:limit], true
	}
	return list, false
}

// Around returns the reservations that block x, and those that hold the same paths in another
// working tree. Each list has at most limit entries. x need not exist in the ledger.
func (t *Tasks) Around(x *Reservation, limit int) (bars, beside []Reservation) {
	at := t.booked.spaces[x.space()]
	if at == nil {
		return nil, nil
	}
	for _, b := range at.candidates(x) {
		switch {
		case b.ID == x.ID:
		case !x.Held() && len(bars) < limit && at.blocks(&b.Reservation, x):
			bars = append(bars, b.Reservation)
		case x.Lent && len(bars) < limit && b.Held() && b.borrows(x):
			bars = append(bars, b.Reservation)
		case len(beside) < limit && b.Held() && b.inSeparateTrees(x) && b.conflicts(x):
			beside = append(beside, b.Reservation)
		}
	}
	return bars, beside
}

// raise makes future epochs greater than floor.
func (s *reservations) raise(floor uint64) { s.epoch, s.raised = max(s.epoch, floor), true }

// freeze adds the rows that changed to out.
func (s *reservations) freeze(out *rows) {
	if len(s.dirty)+len(s.gone) == 0 && !s.raised {
		return
	}
	for _, id := range s.gone {
		if s.byID[id] != nil {
			continue // a retried Reserve created it again, and a checkpoint must not both write and delete a key
		}
		out.deletes = append(out.deletes, appendRowKey(nil, prefixReservation, (*[16]byte)(&id)))
	}
	for _, b := range s.dirty {
		if b.dirty = false; b.at != nil {
			b.row = true
			out.puts = append(out.puts, shard.KV{appendRowKey(nil, prefixReservation, (*[16]byte)(&b.ID)), b.appendLoans(wire.AppendRevision(b.appendRow(nil), b.revision))})
		}
	}
	out.puts = append(out.puts, shard.KV{appendRowKey(nil, prefixReservation, new([16]byte)), wire.AppendUint(wire.AppendUint(nil, s.epoch), s.place)})
	clear(s.dirty)
	s.dirty, s.gone, s.raised = s.dirty[:0], s.gone[:0], false
}

// appendRow appends the request fields, Epoch, AskedMillis, HeldMillis, EndMillis and Place.
func (r *Reservation) appendRow(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendUint(r.appendRequest(append(dst, wire.RowVersion)), r.Epoch), r.AskedMillis)
	return wire.AppendUint(wire.AppendInt(wire.AppendInt(dst, r.HeldMillis), r.EndMillis), r.Place)
}

func (s *reservations) restore(name [16]byte, r *wire.Reader) {
	if name == ([16]byte{}) {
		s.epoch, s.place = r.Uint(), r.Uint()
		s.byID, s.spaces = map[shard.TaskID]*booking{}, map[spaceName]*space{}
		return
	}
	b := &booking{row: true}
	if v := r.U8(); r.Err == nil && v != wire.RowVersion {
		r.Fail("unsupported reservation version")
	}
	b.readRequest(r)
	b.Epoch, b.AskedMillis = r.Uint(), r.Int()
	b.HeldMillis, b.EndMillis, b.Place = r.Int(), r.Int(), r.Uint()
	b.revision = wire.ReadRevision(r)
	b.readLoans(r)
	if b.ID != name || b.validate(s.shard) != "" || b.Epoch > s.epoch || b.Place > s.place {
		r.Fail("not a reservation of this shard")
	}
	if r.Err != nil {
		return
	}
	s.enter(b)
}

// digest adds the counters and each reservation's ID, epoch, expiry and revision to the shard's
// digest.
func (s *reservations) digest(h uint64) uint64 {
	if s.place == 0 && s.epoch == 0 {
		return h
	}
	var sum uint64
	for _, b := range s.ends { // a sum, because heap order differs between replicas
		sum += wire.Mix(wire.Mix(wire.HashBytes(b.Place, b.ID[:]), b.Epoch), uint64(b.EndMillis)) + b.revision
		sum += uint64(len(b.loans.offeredTo))<<32 + uint64(len(b.loans.lenders))
	}
	return wire.Mix(wire.Mix(wire.Mix(h, s.epoch), s.place), sum)
}

// HasReservation reports whether a request repeats a held or queued reservation, and so adds none.
func (t *Tasks) HasReservation(c *Reserve) bool {
	x := c.Reservation
	return t.booked.byID[c.ID] != nil ||
		slices.ContainsFunc(t.booked.spaces[x.space()].candidates(&x), func(b *booking) bool { return b.same(&x) })
}
