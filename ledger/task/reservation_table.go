package task

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// reservations is the component that applies the commands on reservations.
//
// It owns a shard's reservations, their queues and their epochs. All of them are in memory as well as in the
// checkpoint. A released reservation leaves only its audit records.
//
// It needs only the [applyContext]. It knows a reservation's task by its ID, and never reads that task.
type reservations struct {
	*applyContext

	byID   map[shard.TaskID]*booking
	spaces map[spaceName]*space
	ends   bookingEnds
	epoch  uint64 // highest epoch granted
	place  uint64 // highest Place assigned

	ofTasks int // number of reservations tied to a task

	changeCount uint64         // see Tasks.ReservationChanges
	dirty       []*booking     // changed since the last Freeze; may include released ones
	gone        []shard.TaskID // released since the last Freeze; their rows must be deleted
	raised      bool           // a restore raised epoch since the last Freeze
}

// booking is a reservation with its in-memory bookkeeping.
type booking struct {
	Reservation
	at    *space
	index int // position in ends
	dirty bool
	row   bool // has a checkpoint row

	revision uint64 // see journal.revision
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

func (s *reservations) reserve(c *Reserve) shard.Outcome {
	if detail := c.validate(s.shard); detail != "" {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: detail}
	}
	if c.Block != "" && s.journal.Rules < shard.Format5 {
		return shard.Outcome{Code: shard.UpgradeNotFinished, ID: c.ID, Detail: "a reservation for a block requires ledger format 5"}
	}
	if s.byID == nil {
		s.byID, s.spaces = map[shard.TaskID]*booking{}, map[spaceName]*space{}
	}
	if b := s.byID[c.ID]; b != nil { // a retried command
		return s.outcome(b, true)
	}
	x := c.Reservation
	x.Epoch, x.HeldMillis, x.AskedMillis, x.Place = 0, 0, s.now, s.place+1
	x.EndMillis = s.now + x.Millis
	at := s.spaces[x.space()]
	near := at.candidates(&x)
	if i := slices.IndexFunc(near, func(b *booking) bool { return b.same(&x) }); i >= 0 {
		b := near[i]
		s.revise(b)
		s.withdrawOffer(b)
		s.adopt(b, x.Agent)
		s.extend(b, x.Millis)
		return s.outcome(b, true)
	}
	at.borrow(&x, near)
	barred := s.isBlocked(at, &x)
	switch {
	case barred && c.Now:
		s.record(shard.VerbRefused, &x, "", "", shard.Reserved)
		return shard.Outcome{Code: shard.Reserved, ID: c.ID}
	case barred && at.wouldDeadlock(&x):
		s.record(shard.VerbRefused, &x, "", "", shard.CircularWait)
		return shard.Outcome{Code: shard.CircularWait, ID: c.ID}
	case len(s.byID) >= MaxReservations:
		return shard.Outcome{Code: shard.ReservationsFull, ID: c.ID, Detail: fmt.Sprintf("there are %d reservations in shard %d", len(s.byID), s.shard)}
	}
	b := &booking{Reservation: x, revision: s.journal.Revision(s.index)}
	s.place++
	s.enter(b)
	if barred {
		s.touch(b)
		s.record(shard.VerbReserveLine, &b.Reservation, "", "", shard.OK)
		return s.outcome(b, false)
	}
	s.grant(b)
	return s.outcome(b, false)
}

// adopt gives a block's reservation to the agent that now runs its task. A higher epoch fences the previous one.
func (s *reservations) adopt(b *booking, agent string) {
	previous := b.Agent
	if previous == agent {
		return
	}
	b.Agent = agent
	if b.Held() {
		s.epoch++
		b.Epoch = s.epoch
	}
	s.touch(b)
	s.record(shard.VerbReservePass, &b.Reservation, previous, "", shard.OK)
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

// outcome returns the outcome that describes b.
func (s *reservations) outcome(b *booking, replayed bool) shard.Outcome {
	o := shard.Outcome{ID: b.ID, Epoch: b.Epoch, Replayed: replayed}
	if !b.Usable() {
		o.Code = shard.InLine
		o.Epoch = 0
	} else if b.at.heldInOtherTree(&b.Reservation) {
		o.Detail = BesideOthers
	}
	return o
}

// isBlocked reports whether x must wait. It first releases any expired reservations that block x.
func (s *reservations) isBlocked(at *space, x *Reservation) bool {
	for {
		near := at.candidates(x)
		i := slices.IndexFunc(near, func(b *booking) bool { return at.blocks(&b.Reservation, x) })
		if i < 0 {
			return false
		}
		if near[i].EndMillis > s.now {
			return true
		}
		s.end(near[i], shard.VerbReserveExpire, "", "")
	}
}

func (s *reservations) grant(b *booking) {
	b.at.queued--
	s.epoch++
	b.Epoch, b.HeldMillis, b.EndMillis = s.epoch, s.now, s.now+b.Millis
	heap.Fix(&s.ends, b.index)
	s.touch(b)
	s.record(shard.VerbReserve, &b.Reservation, "", "", shard.OK)
	s.useLoans(b)
	if b.at.queued > 0 { // the owner's other requests may now skip waiters that b blocks
		s.grantWaiters(b.at, b.at.list, func(w *booking) bool { return w.sameOwner(&b.Reservation) })
	}
}

// grantWaiters grants each queued reservation in list that matches fn and is not blocked.
func (s *reservations) grantWaiters(at *space, list []*booking, fn func(w *booking) bool) {
	for _, w := range list {
		if !w.Held() && w.EndMillis > s.now && fn(w) && at.free(w) {
			s.grant(w)
		}
	}
}

func (s *reservations) prolong(c *Prolong) shard.Outcome {
	b := s.byID[c.ID]
	switch {
	case c.Millis <= 0 || c.Millis > maxHoldMillis:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the duration is not positive or exceeds the limit"}
	case b == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	s.extend(b, c.Millis)
	return s.outcome(b, false)
}

// extend extends a reservation. It never shortens one, so a repeated request is harmless.
func (s *reservations) extend(b *booking, millis int64) {
	if end := s.now + millis; end > b.EndMillis {
		late := b.EndMillis <= s.now
		b.Millis, b.EndMillis = millis, end
		heap.Fix(&s.ends, b.index)
		s.touch(b)
		s.record(shard.VerbReserveProlong, &b.Reservation, "", "", shard.OK)
		if late && !b.Held() && b.at.free(b) { // it was skipped while expired
			s.grant(b)
		}
	}
}

func (s *reservations) unreserve(c *Unreserve) shard.Outcome {
	if len(c.IDs) > MaxEnded || len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("more than %d reservations, or a name or the reason is too long", MaxEnded)}
	}
	o := shard.Outcome{Replayed: true}
	for _, id := range c.IDs {
		if b := s.byID[id]; b != nil {
			s.end(b, shard.VerbReserveEnd, c.By, c.Reason)
			o.Replayed = false
		}
	}
	return o
}

func (s *reservations) expire() shard.Outcome {
	o := shard.Outcome{Code: shard.NotDue}
	for range MaxEnded {
		ends := s.ends
		if len(ends) == 0 || ends[0].EndMillis > s.now {
			break
		}
		s.end(ends[0], shard.VerbReserveExpire, "", "")
		o.Code = shard.OK
	}
	return o
}

// end releases a reservation and grants the waiters that only it was blocking.
func (s *reservations) end(b *booking, verb, by, why string) {
	at := b.at
	if b.Lent || len(b.loans.offeredTo) > 0 {
		s.revokeLoans(b)
	}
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
	s.noteChange(b)
	s.record(verb, &b.Reservation, by, why, shard.OK)
	if at.queued > 0 {
		s.grantWaiters(at, at.candidates(&b.Reservation), func(w *booking) bool { return !w.inSeparateTrees(&b.Reservation) && b.conflicts(&w.Reservation) })
	}
	s.returnLoans(b)
}

func (s *reservations) touch(b *booking) {
	if !b.dirty {
		b.dirty = true
		s.dirty = append(s.dirty, b)
	}
	s.noteChange(b)
}

func (s *reservations) noteChange(b *booking) {
	s.changeCount++
	s.changes = wire.Mix(wire.Mix(s.changes^binary.BigEndian.Uint64(b.ID[8:]), b.Epoch), uint64(b.EndMillis))
}

func (s *reservations) unreserveAsOf(c *UnreserveAsOf) shard.Outcome {
	if b := s.byID[c.ID]; b != nil && (b.revision > c.AsOf || c.Epoch != 0 && c.Epoch != b.Epoch) {
		return shard.Outcome{Replayed: true}
	}
	return s.unreserve(&Unreserve{IDs: []shard.TaskID{c.ID}, By: c.By, Reason: c.Reason})
}

// revise notes that the current command requests or transfers b.
func (s *reservations) revise(b *booking) {
	if revision := s.journal.Revision(s.index); revision != b.revision {
		b.revision = revision
		s.touch(b)
	}
}

func (s *reservations) applyPass(c *PassReservations) shard.Outcome {
	if c.Task.IsZero() || c.From == "" || c.To == "" || max(len(c.From), len(c.To)) > wire.MaxNameBytes || c.Millis < 0 || c.Millis > maxHoldMillis {
		return shard.Outcome{Code: shard.Invalid, ID: c.Task, Detail: "the task or an agent is missing, a name is too long, or the time is out of range"}
	}
	return shard.Outcome{ID: c.Task, Replayed: !s.pass(c)}
}

// pass transfers the reservations and reports whether there were any.
func (s *reservations) pass(c *PassReservations) bool {
	if s.ofTasks == 0 || c.From == c.To {
		return false
	}
	var list []*booking
	for _, b := range s.ends {
		if b.Task == c.Task && b.Agent == c.From && b.EndMillis > s.now {
			list = append(list, b)
		}
	}
	slices.SortFunc(list, func(a, b *booking) int { return cmp.Compare(a.Place, b.Place) }) // heap order differs between replicas
	for _, b := range list {
		b.Agent = c.To
		s.revise(b)
	}
	for _, b := range list {
		switch {
		case !b.Held():
		case b.at.taken(b): // the sender keeps a conflicting reservation of its own
			b.Epoch, b.HeldMillis = 0, 0
			b.at.queued++
		default:
			s.epoch++
			b.Epoch, b.HeldMillis = s.epoch, s.now
		}
		s.renewAtLeast(b, c.Millis)
		s.touch(b)
		s.record(shard.VerbReservePass, &b.Reservation, c.From, "", shard.OK)
	}
	for _, b := range list {
		s.recheckOwnerQueue(b)
	}
	return len(list) > 0
}

// taken reports whether a held reservation conflicts with b.
func (at *space) taken(b *booking) bool {
	return slices.ContainsFunc(at.candidates(&b.Reservation), func(o *booking) bool {
		return o != b && o.Held() && !o.inSeparateTrees(&b.Reservation) && o.conflicts(&b.Reservation)
	})
}

// renewAtLeast renews a reservation for its own duration or millis, whichever is longer.
func (s *reservations) renewAtLeast(b *booking, millis int64) {
	b.Millis = max(b.Millis, millis)
	b.EndMillis = max(b.EndMillis, s.now+b.Millis)
	s.ends.fix(b)
}

// recheckOwnerQueue runs after b changes owner. It grants the new owner's queued reservations that are no
// longer blocked, and cancels those that would now deadlock.
func (s *reservations) recheckOwnerQueue(b *booking) {
	at := b.at
	if at == nil || at.queued == 0 {
		return
	}
	s.grantWaiters(at, slices.Clone(at.list), func(w *booking) bool { return w.sameOwner(&b.Reservation) })
	for _, w := range slices.Clone(at.list) {
		if w.Agent == b.Agent && !w.Held() && at.wouldDeadlock(&w.Reservation) {
			s.end(w, shard.VerbReserveEnd, "", "it waited for who waits for its agent")
		}
	}
}

// postpone preserves the order of the expiry heap, so the heap needs no repair.
func (s *reservations) postpone(step shard.SkippedTime) {
	all := slices.Clone(s.ends)
	slices.SortFunc(all, func(a, b *booking) int { return a.ID.Compare(b.ID) }) // the heap's layout differs between replicas
	for _, b := range all {
		if step.Postpone(&b.EndMillis) {
			s.touch(b)
		}
	}
}

func (s *reservations) ofFleet(fleet string, after [16]byte) ([]FleetRow, [16]byte, error) {
	var all []FleetRow
	for _, b := range s.ends {
		if b.Fleet == fleet {
			all = append(all, FleetRow{b.ID, b.revision})
		}
	}
	return pageOfRows(all, after)
}

func (s *reservations) purge(c *PurgeTaskRows, row FleetRow) bool {
	b := s.byID[row.Name]
	if b == nil || b.Fleet != c.Fleet || b.revision != row.Revision {
		return false
	}
	s.end(b, shard.VerbReserveEnd, c.By, "its fleet is being purged")
	return true
}
