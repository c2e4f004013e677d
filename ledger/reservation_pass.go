package ledger

import (
	"cmp"
	"slices"
)

const kindPassReservations kind = 133

// PassReservations transfers a task's reservations to the receiver of a handoff. Held reservations
// stay held with a higher epoch, and queued ones keep their position. If the sender holds a
// conflicting reservation of its own, the receiver's is queued instead.
//
// In the task's shard, [HandoffAccept] does the transfer. For other shards, a node that observes
// the handoff proposes this command. The sender keeps the reservations until then.
type PassReservations struct {
	Task     TaskID
	From, To string
	Millis   int64 // minimum remaining duration
}

func (*PassReservations) kind() kind { return kindPassReservations }

// Append implements Command.
func (c *PassReservations) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindPassReservations), c.Task[:]...)
	return appendInt(appendString(appendString(dst, c.From), c.To), c.Millis)
}

func (c *PassReservations) read(r *reader) {
	r.fixed(c.Task[:])
	c.From, c.To, c.Millis = r.string(), r.string(), r.int()
}

func (t *Tasks) passReservations(c *PassReservations) Outcome {
	if c.Task.IsZero() || c.From == "" || c.To == "" || max(len(c.From), len(c.To)) > maxNameBytes || c.Millis < 0 || c.Millis > maxHoldMillis {
		return Outcome{Code: Invalid, ID: c.Task, Detail: "the task or an agent is missing, a name is too long, or the time is out of range"}
	}
	return Outcome{ID: c.Task, Replayed: !t.pass(c)}
}

// pass transfers the reservations and reports whether there were any.
func (t *Tasks) pass(c *PassReservations) bool {
	if t.booked.ofTasks == 0 || c.From == c.To {
		return false
	}
	var list []*booking
	for _, b := range t.booked.ends {
		if b.Task == c.Task && b.Agent == c.From && b.EndMillis > t.now {
			list = append(list, b)
		}
	}
	slices.SortFunc(list, func(a, b *booking) int { return cmp.Compare(a.Place, b.Place) }) // heap order differs between replicas
	for _, b := range list {
		b.Agent = c.To
		t.reviseBooking(b)
	}
	for _, b := range list {
		switch {
		case !b.Held():
		case b.at.taken(b): // the sender keeps a conflicting reservation of its own
			b.Epoch, b.HeldMillis = 0, 0
			b.at.queued++
		default:
			t.booked.epoch++
			b.Epoch, b.HeldMillis = t.booked.epoch, t.now
		}
		t.renewAtLeast(b, c.Millis)
		t.touchBooking(b)
		t.recordBooking(VerbReservePass, &b.Reservation, c.From, "", OK)
	}
	for _, b := range list {
		t.recheckOwnerQueue(b)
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
func (t *Tasks) renewAtLeast(b *booking, millis int64) {
	b.Millis = max(b.Millis, millis)
	b.EndMillis = max(b.EndMillis, t.now+b.Millis)
	t.booked.ends.fix(b)
}

// recheckOwnerQueue runs after b changes owner. It grants the new owner's queued reservations that are no
// longer blocked, and cancels those that would now deadlock.
func (t *Tasks) recheckOwnerQueue(b *booking) {
	at := b.at
	if at == nil || at.queued == 0 {
		return
	}
	t.grantWaiters(at, slices.Clone(at.list), func(w *booking) bool { return w.sameOwner(&b.Reservation) })
	for _, w := range slices.Clone(at.list) {
		if w.Agent == b.Agent && !w.Held() && at.wouldDeadlock(&w.Reservation) {
			t.endBooking(w, VerbReserveEnd, "", "it waited for who waits for its agent")
		}
	}
}
