package budget

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/problem"
)

// MaxWait is the longest time that a call waits for other calls.
const MaxWait = time.Minute

// Request describes a call that is about to be sent.
type Request struct {
	// Call is the call's record. Its Model, In, Out, Nano and Unpriced come from the quote. Admit sets Millis,
	// which decides the windows that the call is charged to.
	Call    control.Call
	Free    bool // the endpoint is known to cost nothing
	Urgency int  // waiting calls with a higher value go first
	Exempt  bool // the call is recorded, but no budget counts it

	// TaskGuessed omits the task from the call's records until [Keeper.ConfirmTask]. The task's limits still apply.
	TaskGuessed bool
	// CustomerIsCertain keeps the customer of a guessed task in the records.
	CustomerIsCertain bool

	Tokens, Nano uint64 // to reserve
}

// Ticket is an admitted call. It must be passed to [Keeper.Settle] exactly once.
type Ticket struct {
	Request
	id       uint64 // also the place in queues
	deadline time.Time
	holds    []hold
	verdict  chan error // capacity 1; receives the result when the call leaves a queue
}

// hold is the amount that a call has reserved from a share.
type hold struct {
	*share
	amount int64
}

// errChanged restarts an admission whose premises have changed.
var errChanged = errors.New("the budgets or their windows changed")

// Admit reserves a call's amounts from every budget that applies. It waits up to [MaxWait] while other
// calls hold the remainder. Its errors are meant for the client.
func (k *Keeper) Admit(ctx context.Context, r Request) (*Ticket, error) {
	t := &Ticket{Request: r, deadline: time.Now().Add(MaxWait)}
	if !k.caughtUp.Load() { // after a restart, the replica may have a credential but not yet its budget
		if err := k.Cluster.Fresh(ctx); err != nil {
			return nil, err
		}
		k.caughtUp.Store(true)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open()
	if len(k.finished) >= maxUnrecorded {
		return nil, problem.CallsFull.Errorf("too many calls are waiting for their audit records to be written")
	}
	k.serial++
	t.id = k.serial
	if t.Exempt {
		t.Call.Millis = k.Cluster.Now()
		k.start(t)
		return t, nil
	}
	for {
		err := k.reserve(ctx, t)
		if err == nil {
			k.start(t)
			return t, nil
		}
		if k.release(t, nil); err != errChanged {
			return nil, err
		}
		k.loadBudgets() // the replica may be ahead of BudgetsChanged
	}
}

// reserve makes one attempt to reserve from all accounts. It releases k.mu while it waits.
func (k *Keeper) reserve(ctx context.Context, t *Ticket) error {
	revision, accounts := k.revision, k.accountsOf(&t.Call)
	if err := k.checkBlocked(accounts); err != nil {
		return err
	}
	costs := !t.Free && slices.ContainsFunc(accounts, func(id control.AccountID) bool { return metered(id.Meter) })
	for _, id := range accounts {
		if err := k.acquire(ctx, t, id); err != nil {
			return err
		}
	}
	if costs { // a node that is cut off must not spend a share that may have been recalled
		k.mu.Unlock()
		err := k.Cluster.Fresh(ctx)
		if k.mu.Lock(); err != nil {
			return err
		}
	}
	t.Call.Millis = k.Cluster.Now()
	outdated := func(h hold) bool { return h.window != h.Meter.Window(t.Call.Millis) }
	if revision != k.revision || slices.ContainsFunc(t.holds, outdated) {
		return errChanged
	}
	return nil
}

// await releases k.mu until the ticket gets a verdict, the time passes or ctx ends. It leaves the verdict in its channel.
func (k *Keeper) await(ctx context.Context, t *Ticket, d time.Duration) {
	k.mu.Unlock()
	defer k.mu.Lock()
	select {
	case err := <-t.verdict:
		t.verdict <- err
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// acquire reserves from one account, and adds the reservation to the ticket.
func (k *Keeper) acquire(ctx context.Context, t *Ticket, id control.AccountID) error {
	now := k.Cluster.Now()
	s := k.shareOf(shareKey{id, id.Meter.Window(now)}, now)
	s.used = now
	need := s.need(t)
	if id.OfCustomer() {
		if s.revision != k.revision || now >= s.viewed+watchEvery.Milliseconds() {
			k.refresh(s, now)
		}
		s.lastNeed = cmp.Or(s.lastNeed, need) // the first request also asks for a spare share
	}
	if need == 0 || len(s.waiters) == 0 && !s.yields && s.covers(need, now) {
		s.take(t, need)
		k.changed(s, now)
		return nil
	}
	s.enqueue(t)
	k.refresh(s, now)
	k.changed(s, now)
	k.await(ctx, t, time.Until(t.deadline))
	if len(t.verdict) > 0 {
		return <-t.verdict
	}
	s.waiters = slices.DeleteFunc(s.waiters, func(w *Ticket) bool { return w == t })
	if id.Meter == control.MeterOpen {
		return &busyError{id, problem.BudgetBusy.Errorf("budget %s is at its limit of %d concurrent calls%s", id.Budget, s.limit, describeCustomer(id))}
	}
	return &busyError{id, problem.BudgetBusy.Errorf("calls in flight have reserved the remainder of budget %s (%s)", id.Budget, describeLimit(id, s.limit))}
}

// meterOrder is the order of reservation. Limits that fewer callers share come first, so that a call
// holds little that others need while it waits.
var meterOrder = [...]control.Meter{control.MeterTaskTokens, control.MeterTaskNano, control.MeterOpen,
	control.MeterTokens, control.MeterNano, control.MeterMonthTokens, control.MeterMonthNano, control.MeterCalls}

// accountsOf returns the accounts that a call counts against, in the order of reservation.
func (k *Keeper) accountsOf(c *control.Call) (list []control.AccountID) {
	var matching []*control.Budget
	for _, b := range k.budgets {
		switch {
		case !b.Matches(c):
		case b.Extension.EachCustomer: // these come first, so that a customer who waits holds nothing that others need
			list = k.appendCustomerAccounts(list, b, c)
		default:
			matching = append(matching, b)
		}
	}
	payer := ""
	if slices.ContainsFunc(matching, func(b *control.Budget) bool { return b.Each }) {
		payer = k.payerOf(c.Agent)
	}
	for _, m := range meterOrder {
		for _, b := range matching {
			if id, ok := b.AccountOf(m, c, payer); ok {
				list = append(list, id)
			}
		}
	}
	return list
}

func (k *Keeper) payerOf(agent string) (payer string) {
	k.Cluster.View(func(c *control.Control) { payer = c.Payer(agent) })
	return payer
}

// start counts an admitted call, and writes the record that stands for it if the node is killed.
func (k *Keeper) start(t *Ticket) {
	likely := t.Call
	likely.Estimated = !t.Free
	for i := range t.holds {
		if h := &t.holds[i]; h.Meter == control.MeterCalls { // no outcome refunds it, so nobody should wait for one
			h.reserved, h.unrecorded, h.amount = h.reserved-h.amount, h.unrecorded+h.amount, 0
			if h.OfCustomer() {
				k.customers.counted = append(k.customers.counted, h.share)
			}
			k.changed(h.share, t.Call.Millis)
		}
	}
	k.record(recordStart, t, &likely, "")
}

// record adds the current record of a call to the journal, with what it costs each of the ticket's accounts.
func (k *Keeper) record(kind byte, t *Ticket, c *control.Call, pending string) {
	e := &entry{id: t.id, call: *c, pending: pending}
	if t.TaskGuessed {
		copyTask(&e.call, &control.Call{})
	}
	if t.CustomerIsCertain {
		e.call.Customer = c.Customer
	}
	for _, h := range t.holds {
		canRise := c.Estimated && h.format >= ledger.Format4
		if amount := usageOf(c).on(h.Meter); metered(h.Meter) && (amount > 0 || canRise) {
			e.charges = append(e.charges, control.ShareUpdate{AccountID: h.AccountID, Window: h.window, Spent: uint64(amount)})
		}
	}
	k.put(kind, e)
	k.journal.write(appendEntry(k.journal.buf, kind, e))
}

// Progress replaces the record that stands for a call if the node is killed. pending is as in [control.Charge].
func (k *Keeper) Progress(t *Ticket, c control.Call, pending string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c.Status, c.Estimated = 0, true
	k.record(recordStart, t, &c, pending)
}

func copyTask(to, from *control.Call) {
	to.Task = from.Task
	to.Root = from.Root
	to.Ancestors = from.Ancestors
	to.Customer = from.Customer
}

// ConfirmTask adds the guessed task to the records of a call that is not yet settled.
func (k *Keeper) ConfirmTask(t *Ticket) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t.TaskGuessed = false
	e := k.inFlight[t.id]
	copyTask(&e.call, &t.Call)
	k.record(recordStart, t, &e.call, e.pending)
}

// Finish frees the slot of a call that has ended but will be settled later, and reserves exactly its usage.
func (k *Keeper) Finish(t *Ticket, c control.Call, pending string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.record(recordStart, t, &c, pending)
	for i := range t.holds {
		h := &t.holds[i]
		h.reserved -= h.amount
		h.amount = 0
		if metered(h.Meter) {
			h.amount = usageOf(&c).on(h.Meter)
		}
		h.reserved += h.amount
		k.changed(h.share, k.Cluster.Now())
	}
}

// Settle replaces a call's reservations with the usage in its final record, and queues that record.
func (k *Keeper) Settle(t *Ticket, c control.Call, pending string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.record(recordEnd, t, &c, pending)
	if len(k.finished) == batchCalls || k.closing {
		k.Wake()
	}
	k.release(t, &c)
}

// release ends a ticket's reservations. c is nil if the call was not made.
func (k *Keeper) release(t *Ticket, c *control.Call) {
	for _, h := range t.holds {
		if h.reserved, h.calls = h.reserved-h.amount, h.calls-1; c != nil && metered(h.Meter) {
			h.unrecorded += usageOf(c).on(h.Meter)
		}
		k.changed(h.share, k.Cluster.Now())
	}
	t.holds = nil
}

// LimitsTasks reports whether any budget has a limit per task.
func (k *Keeper) LimitsTasks() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.budgets, func(b *control.Budget) bool {
		return b.Limit(control.MeterTaskTokens) > 0 || b.Limit(control.MeterTaskNano) > 0
	})
}

// TaskAccounts returns the accounts of the limits per task that a call counts against.
func (k *Keeper) TaskAccounts(c *control.Call) []control.AccountID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(k.accountsOf(c), func(id control.AccountID) bool { return !id.Meter.PerTask() })
}
