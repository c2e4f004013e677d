package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A workflow that waits inside a block for a child that needs the block's lock lends the lock. Since format 6:
//
//   - A node that finds the workflow suspended proposes [LendReservation]. The offer stands until the next replay
//     requests the block again, which precedes any work in the block.
//   - A borrower has a reservation of its own, with a new epoch. It conflicts with all others except its lenders, and
//     passes the queue, which may be waiting for them.
//   - A lender still blocks everyone else. While a borrower is granted, the lender's own request waits. It then gets
//     a new epoch, so epochs increase with every change of hands.

// MaxBorrowers limits the tasks to which a reservation is offered. The latest offers stay.
const MaxBorrowers = 1 << 10

// LendReservation offers a block's reservation to tasks, unless it was requested after log index AsOf.
type LendReservation struct {
	ID    shard.TaskID
	AsOf  uint64
	Tasks []shard.TaskID
}

// loans is a reservation's part in lending. Copies of a [Reservation] share the slices, so they are never modified.
type loans struct {
	offeredTo []shard.TaskID // tasks
	lenders   []shard.TaskID // reservations in the same space
}

func (r *Reservation) borrows(from *Reservation) bool {
	return slices.Contains(r.loans.lenders, from.ID)
}

// Usable reports whether the reservation has been granted, and is not lent.
func (r *Reservation) Usable() bool { return r.Held() && !r.Lent }

func (s *reservations) lend(c *LendReservation) shard.Outcome {
	b := s.byID[c.ID]
	switch {
	case len(c.Tasks) == 0 || len(c.Tasks) > MaxBorrowers:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the number of borrowers is zero or exceeds the limit"}
	case b == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case b.Block == "" || !b.Held() || b.revision > c.AsOf:
		return shard.Outcome{Code: shard.NotDue, ID: c.ID}
	}
	offered := mergeIDs(b.loans.offeredTo, c.Tasks)
	b.loans.offeredTo = offered[max(0, len(offered)-MaxBorrowers):]
	s.touch(b)
	s.record(shard.VerbReservePass, &b.Reservation, "", "offered to the children that its task waits for", shard.OK)
	for _, w := range b.at.list {
		if !w.Held() && slices.Contains(c.Tasks, w.Task) && b.at.borrow(&w.Reservation, b.at.list) {
			s.touch(w)
		}
	}
	s.grantWaiters(b.at, b.at.list, func(w *booking) bool { return w.borrows(&b.Reservation) })
	return shard.Outcome{ID: c.ID}
}

// mergeIDs returns a new list with the IDs of a, followed by the other IDs of b.
func mergeIDs(a, b []shard.TaskID) []shard.TaskID {
	all := slices.Clone(a)
	for _, id := range b {
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	return all
}

// borrow gives a request the lenders in a list that its task may use, and reports whether any is new. A lender's own
// lenders are included, and so are those of the task's other reservations.
func (at *space) borrow(x *Reservation, list []*booking) bool {
	if x.Task.IsZero() {
		return false
	}
	lenders := x.loans.lenders
	for _, b := range list {
		switch {
		case !b.Held():
		case b.Task == x.Task && len(b.loans.lenders) > 0:
			lenders = mergeIDs(lenders, b.loans.lenders)
		case slices.Contains(b.loans.offeredTo, x.Task) && at.waitsBehind(x, &b.Reservation):
			lenders = mergeIDs(mergeIDs(lenders, b.loans.lenders), []shard.TaskID{b.ID})
		}
	}
	isNew := len(lenders) > len(x.loans.lenders)
	x.loans.lenders = lenders
	return isNew
}

// waitsBehind reports whether x waits for a holder, or for a queued request that does.
func (at *space) waitsBehind(x, holder *Reservation) bool {
	return holder.blocks(x) || slices.ContainsFunc(at.candidates(x), func(r *booking) bool {
		return !r.Held() && holder.blocks(&r.Reservation) && at.blocks(&r.Reservation, x)
	})
}

// useLoans marks the lenders of a borrower that has been granted.
func (s *reservations) useLoans(borrower *booking) {
	for _, id := range borrower.loans.lenders {
		if b := s.byID[id]; b != nil && !b.Lent {
			b.Lent = true
			s.touch(b)
		}
	}
}

// returnLoans gives the lenders of a released borrower their reservations back, unless another borrower is granted.
func (s *reservations) returnLoans(borrower *booking) {
	for _, id := range borrower.loans.lenders {
		b := s.byID[id]
		if b == nil || !b.Lent || slices.ContainsFunc(b.at.list, b.isUsedBy) {
			continue
		}
		b.Lent = false
		if b.Held() {
			s.epoch++
			b.Epoch = s.epoch
		}
		s.touch(b)
		s.record(shard.VerbReservePass, &b.Reservation, "", "returned by its borrowers", shard.OK)
		if len(b.loans.offeredTo) == 0 {
			s.reclaim(b)
		}
	}
}

func (b *booking) isUsedBy(o *booking) bool { return o.Held() && o.borrows(&b.Reservation) }

// withdrawOffer runs when a replay requests a block again. Queued borrowers keep their turn only while one is granted.
func (s *reservations) withdrawOffer(b *booking) {
	if len(b.loans.offeredTo) == 0 {
		return
	}
	b.loans.offeredTo = nil
	s.touch(b)
	if !b.Lent {
		s.reclaim(b)
	}
}

// reclaim sends a lender's queued borrowers back to their places, where its task's other requests may pass them.
func (s *reservations) reclaim(b *booking) {
	s.revokeLoans(b)
	s.grantWaiters(b.at, b.at.list, func(w *booking) bool { return w.sameOwner(&b.Reservation) })
}

// revokeLoans removes a lender from its borrowers.
func (s *reservations) revokeLoans(b *booking) {
	for _, w := range b.at.list {
		if k := slices.Index(w.loans.lenders, b.ID); k >= 0 {
			w.loans.lenders = slices.Concat(w.loans.lenders[:k], w.loans.lenders[k+1:])
			s.touch(w)
		}
	}
}

// TasksBehind returns the tasks whose requests wait for a block's granted reservation, in queue order.
func (t *Tasks) TasksBehind(id shard.TaskID) (tasks []shard.TaskID) {
	b := t.booked.byID[id]
	if b == nil || b.Block == "" || !b.Held() || b.at.queued == 0 {
		return nil
	}
	for _, w := range b.at.list {
		waits := !w.Held() && !w.Task.IsZero() && !w.borrows(&b.Reservation)
		if waits && b.at.waitsBehind(&w.Reservation, &b.Reservation) {
			tasks = append(tasks, w.Task)
		}
	}
	return tasks
}

// appendLoans ends the row of a reservation that takes part in lending.
func (r *Reservation) appendLoans(dst []byte) []byte {
	if !r.Lent && len(r.loans.offeredTo)+len(r.loans.lenders) == 0 {
		return dst
	}
	return wire.AppendIDs(wire.AppendIDs(wire.AppendBool(dst, r.Lent), r.loans.offeredTo), r.loans.lenders)
}

func (r *Reservation) readLoans(in *wire.Reader) {
	if in.Err != nil || len(in.Rest()) == 0 {
		return
	}
	r.Lent = in.Bool()
	r.loans.offeredTo = wire.ReadIDs[shard.TaskID](in)
	r.loans.lenders = wire.ReadIDs[shard.TaskID](in)
}
