package ledger

import (
	"container/heap"
	"encoding/binary"
	"fmt"
	"slices"
)

// reservations holds a shard's reservations. All of them are in memory as well as in the
// checkpoint. A released reservation leaves only its audit records.
type reservations struct {
	byID   map[TaskID]*booking
	spaces map[spaceName]*space
	ends   bookingEnds
	epoch  uint64 // highest epoch granted
	place  uint64 // highest Place assigned

	ofTasks int // number of reservations tied to a task

	changes uint64     // see ReservationChanges
	dirty   []*booking // changed since the last Freeze; may include released ones
	gone    []TaskID   // released since the last Freeze; their rows must be deleted
	raised  bool       // a restore raised epoch since the last Freeze
}

// booking is a reservation with its in-memory bookkeeping.
type booking struct {
	Reservation
	at    *space
	index int // position in ends
	dirty bool
	row   bool // has a checkpoint row

	revision uint64 // see as_of.go
}

// bookingEnds is a min-heap ordered by expiry time.
type bookingEnds []*booking

func (h bookingEnds) Len() int { return len(h) }
func (h bookingEnds) Less(i, k int) bool {
	return h[i].EndMillis < h[k].EndMillis || h[i].EndMillis == h[k].EndMillis && h[i].ID.Compare(h[k].ID) < 0
}
func (h bookingEnds) Swap(i, k int) { h[i], h[k] = h[k], h[i]; h[i].index, h[k].index = i, k }
func (h *bookingEnds) Push(x any)   { b := x.(*booking); b.index = len(*h); *h = append(*h, b) }
func (h *bookingEnds) Pop() any {
	b := (*h)[len(*h)-1]
	(*h)[len(*h)-1] = nil
	*h = (*h)[:len(*h)-1]
	return b
}

func (t *Tasks) decideReservation(c Command) Outcome {
	switch c := c.(type) {
	case *Reserve:
		return t.reserve(c)
	case *Prolong:
		return t.prolong(c)
	case *Unreserve:
		return t.unreserve(c)
	case *UnreserveAsOf:
		return t.unreserveAsOf(c)
	case *PassReservations:
		return t.passReservations(c)
	}
	return t.reservationsDue()
}

func (t *Tasks) reserve(c *Reserve) Outcome {
	if detail := c.validate(t.shard); detail != "" {
		return Outcome{Code: Invalid, ID: c.ID, Detail: detail}
	}
	s := &t.booked
	if s.byID == nil {
		s.byID, s.spaces = map[TaskID]*booking{}, map[spaceName]*space{}
	}
	if b := s.byID[c.ID]; b != nil { // a retried command
		return t.reservationOutcome(b, true)
	}
	x := c.Reservation
	x.Epoch, x.HeldMillis, x.AskedMillis, x.Place = 0, 0, t.now, s.place+1
	x.EndMillis = t.now + x.Millis
	at := s.spaces[x.space()]
	near := at.candidates(&x)
	if i := slices.IndexFunc(near, func(b *booking) bool { return b.same(&x) }); i >= 0 {
		b := near[i]
		t.reviseBooking(b)
		t.prolongBooking(b, x.Millis)
		return t.reservationOutcome(b, true)
	}
	barred := t.isBlocked(at, &x)
	switch {
	case barred && c.Now:
		t.recordBooking(VerbRefused, &x, "", "", Reserved)
		return Outcome{Code: Reserved, ID: c.ID}
	case barred && at.wouldDeadlock(&x):
		t.recordBooking(VerbRefused, &x, "", "", CircularWait)
		return Outcome{Code: CircularWait, ID: c.ID}
	case len(s.byID) >= MaxReservations:
		return Outcome{Code: ReservationsFull, ID: c.ID, Detail: fmt.Sprintf("there are %d reservations in shard %d", len(s.byID), t.shard)}
	}
	b := &booking{Reservation: x, revision: t.journal.revision(t.index)}
	s.place++
	s.enter(b)
	if barred {
		t.touchBooking(b)
		t.recordBooking(VerbReserveLine, &b.Reservation, "", "", OK)
		return t.reservationOutcome(b, false)
	}
	t.grantReservation(b)
	return t.reservationOutcome(b, false)
}

func (s *reservations) enter(b *booking) {
	s.byID[b.ID], b.at = b, s.spaceOf(&b.Reservation)
	b.at.enter(b)
	heap.Push(&s.ends, b)
	if !b.Task.IsZero() {
		s.ofTasks++
	}
}

func (h *bookingEnds) fix(b *booking) { heap.Fix(h, b.index) }

func (b *booking) order(o *Reservation) int { return b.compare(o) }

// BesideOthers is the outcome detail when another owner holds the same paths in a different working
// tree.
const BesideOthers = "others are there in another working tree"

// reservationOutcome returns the outcome that describes b.
func (t *Tasks) reservationOutcome(b *booking, replayed bool) Outcome {
	o := Outcome{ID: b.ID, Epoch: b.Epoch, Replayed: replayed}
	if !b.Held() {
		o.Code = InLine
	} else if b.at.heldInOtherTree(&b.Reservation) {
		o.Detail = BesideOthers
	}
	return o
}

// isBlocked reports whether x must wait. It first releases any expired reservations that block x.
func (t *Tasks) isBlocked(at *space, x *Reservation) bool {
	for {
		near := at.candidates(x)
		i := slices.IndexFunc(near, func(b *booking) bool { return at.blocks(&b.Reservation, x) })
		if i < 0 {
			return false
		}
		if near[i].EndMillis > t.now {
			return true
		}
		t.endBooking(near[i], VerbReserveExpire, "", "")
	}
}

func (t *Tasks) grantReservation(b *booking) {
	b.at.queued--
	t.booked.epoch++
	b.Epoch, b.HeldMillis, b.EndMillis = t.booked.epoch, t.now, t.now+b.Millis
	heap.Fix(&t.booked.ends, b.index)
	t.touchBooking(b)
	t.recordBooking(VerbReserve, &b.Reservation, "", "", OK)
	if b.at.queued > 0 { // the owner's other requests may now skip waiters that b blocks
		t.grantWaiters(b.at, b.at.list, func(w *booking) bool { return w.sameOwner(&b.Reservation) })
	}
}

// grantWaiters grants each queued reservation in list that matches fn and is not blocked.
func (t *Tasks) grantWaiters(at *space, list []*booking, fn func(w *booking) bool) {
	for _, w := range list {
		if !w.Held() && w.EndMillis > t.now && fn(w) && at.free(w) {
			t.grantReservation(w)
		}
	}
}

func (t *Tasks) prolong(c *Prolong) Outcome {
	b := t.booked.byID[c.ID]
	switch {
	case c.Millis <= 0 || c.Millis > maxHoldMillis:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the duration is not positive or exceeds the limit"}
	case b == nil:
		return Outcome{Code: NotFound, ID: c.ID}
	}
	t.prolongBooking(b, c.Millis)
	return t.reservationOutcome(b, false)
}

// prolongBooking extends a reservation. It never shortens one, so a repeated request is harmless.
func (t *Tasks) prolongBooking(b *booking, millis int64) {
	if end := t.now + millis; end > b.EndMillis {
		late := b.EndMillis <= t.now
		b.Millis, b.EndMillis = millis, end
		heap.Fix(&t.booked.ends, b.index)
		t.touchBooking(b)
		t.recordBooking(VerbReserveProlong, &b.Reservation, "", "", OK)
		if late && !b.Held() && b.at.free(b) { // it was skipped while expired
			t.grantReservation(b)
		}
	}
}

func (t *Tasks) unreserve(c *Unreserve) Outcome {
	if len(c.IDs) > MaxEnded || len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes {
		return Outcome{Code: Invalid, Detail: fmt.Sprintf("more than %d reservations, or a name or the reason is too long", MaxEnded)}
	}
	o := Outcome{Replayed: true}
	for _, id := range c.IDs {
		if b := t.booked.byID[id]; b != nil {
			t.endBooking(b, VerbReserveEnd, c.By, c.Reason)
			o.Replayed = false
		}
	}
	return o
}

func (t *Tasks) reservationsDue() Outcome {
	o := Outcome{Code: NotDue}
	for range MaxEnded {
		ends := t.booked.ends
		if len(ends) == 0 || ends[0].EndMillis > t.now {
			break
		}
		t.endBooking(ends[0], VerbReserveExpire, "", "")
		o.Code = OK
	}
	return o
}

// endBooking releases a reservation and grants the waiters that only it was blocking.
func (t *Tasks) endBooking(b *booking, verb, by, why string) {
	s, at := &t.booked, b.at
	delete(s.byID, b.ID)
	heap.Remove(&s.ends, b.index)
	if !b.Task.IsZero() {
		s.ofTasks--
	}
	if at.leave(b); len(at.list) == 0 {
		delete(s.spaces, at.name)
	}
	if b.row {
		s.gone = append(s.gone, b.ID)
	}
	b.at = nil
	t.noteBooking(b)
	t.recordBooking(verb, &b.Reservation, by, why, OK)
	if at.queued > 0 {
		t.grantWaiters(at, at.candidates(&b.Reservation), func(w *booking) bool { return !w.inSeparateTrees(&b.Reservation) && b.conflicts(&w.Reservation) })
	}
}

func (t *Tasks) touchBooking(b *booking) {
	if !b.dirty {
		b.dirty = true
		t.booked.dirty = append(t.booked.dirty, b)
	}
	t.noteBooking(b)
}

func (t *Tasks) noteBooking(b *booking) {
	t.booked.changes++
	t.changes = mix(mix(t.changes^binary.BigEndian.Uint64(b.ID[8:]), b.Epoch), uint64(b.EndMillis))
}
