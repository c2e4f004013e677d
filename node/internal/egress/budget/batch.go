package budget

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Limits on batches. One log entry per call would cost more than the call itself.
const (
	recordEvery   = 500 * time.Millisecond
	watchEvery    = 100 * time.Millisecond // how often a node with shares looks for other nodes that wait
	maxUnrecorded = 1 << 16                // enough for 5,000 calls/s during 13 s without a leader
	batchCalls    = 1 << 10                // about 256 KiB
	batchUpdates  = 1 << 12                // one more call cannot take a batch past control.MaxShareUpdates
	sendTimeout   = 10 * time.Second
	sendPause     = 50 * time.Millisecond
)

// entry is a call that is not yet recorded.
type entry struct {
	id      uint64
	call    control.Call
	charges []control.ShareUpdate // without resizes
	pending string                // see control.Charge
}

// batch is one command, with the local state that depends on its outcome.
type batch struct {
	control.Spending
	entries []*entry
	shares  []*share // parallel to Updates
	resizes []resize // parallel to Updates
	began   int64
	legacy  bool
}

// Run records calls and resizes shares until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	k.mu.Lock()
	k.open()
	k.mu.Unlock()
	for began, last := time.Now(), -recordEvery; ctx.Err() == nil; {
		now := time.Since(began)
		periodic, all := now/recordEvery > last/recordEvery, now/watchEvery > last/watchEvery // a new interval has begun
		last = now
		if k.verify(ctx) {
			if b := k.next(periodic, all); b != nil {
				k.send(ctx, b)
				continue
			}
		}
		k.mu.Lock()
		interval := recordEvery
		if k.countShares() > 0 {
			interval = watchEvery
		}
		k.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-k.wake:
		case <-time.After(interval - now%interval):
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.journal.closeFile()
	k.journal.stopped = true // calls that end later are recovered as estimates
}

// next returns the batch to send, or nil. It examines every share if all is set, and otherwise the hot ones. For
// customers, see customers.go.
func (k *Keeper) next(periodic, all bool) *batch {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sending != nil { // recovered from the journal
		return k.sending
	}
	if periodic && k.journal.needsRewrite() {
		k.compact()
	}
	now := k.Cluster.Now()
	due := k.dueShares(now, periodic, all || periodic || k.closing)
	records := len(k.finished) >= batchCalls || len(k.finished) > 0 && (periodic || k.closing || k.recovered > 0)
	if !records && len(due) == 0 && (k.restart == control.NoRestart || len(k.budgets) == 0) {
		k.drained.Ring()
		return nil
	}
	b := &batch{began: now}
	// Nodes of earlier releases number their batches by time too.
	k.Cluster.View(func(c *control.Control) { k.number = max(k.number+1, c.LastBatch(k.Node)+1, uint64(now)<<10) })
	b.Node, b.Number = k.Node, k.number
	k.fill(b, len(k.finished), due, periodic)
	if k.recovered = max(k.recovered-len(b.entries), 0); k.recovered == 0 {
		b.Restart = k.restart
	}
	k.journal.write(appendBatch(k.journal.buf, b.Number, len(b.entries)))
	return b
}

// dueShares refreshes shares, forgets unused ones, and returns those that need a command.
func (k *Keeper) dueShares(now int64, periodic, all bool) (due []*share) {
	if all {
		k.heatCustomers(periodic)
		for _, s := range k.shares {
			due = k.examine(due, s, now, periodic)
		}
	}
	for _, s := range k.hot {
		if !all || s.OfCustomer() {
			due = k.examine(due, s, now, periodic)
		}
	}
	return due
}

// examine refreshes a share, appends it to due if it needs a command, and forgets it if it is unused.
func (k *Keeper) examine(due []*share, s *share, now int64, periodic bool) []*share {
	k.refresh(s, now)
	if _, ok := s.plan(now, periodic, k.closing); ok {
		due = append(due, s)
	} else if !s.yields && len(s.waiters) == 0 {
		delete(k.hot, s.shareKey)
	}
	if periodic {
		s.peak = max(s.peak/2, s.reserved+s.unrecorded)
	}
	if s.unused(now) {
		delete(k.sharesLike(s.AccountID), s.shareKey)
		delete(k.hot, s.shareKey)
	}
	return due
}

// fill moves up to count finished calls into a batch, and adds the updates of their shares and of those that are due.
func (k *Keeper) fill(b *batch, count int, due []*share, periodic bool) {
	var format uint8
	k.Cluster.View(func(c *control.Control) { format = c.Format() })
	b.legacy = format < ledger.Format3
	spent := map[*share]int64{}
	count = min(count, batchCalls)
	b.Calls = make([]control.Call, 0, count)
	for _, e := range k.finished[:count] {
		if len(spent) >= batchUpdates {
			break
		}
		if e.call.Estimated && format >= ledger.Format4 {
			x := control.Charge{ID: uint64(len(b.Calls)), Pending: e.pending}
			for _, c := range e.charges {
				x.Accounts = append(x.Accounts, c.AccountID)
			}
			b.Charges = append(b.Charges, x)
		}
		b.entries, b.Calls = append(b.entries, e), append(b.Calls, e.call)
		for _, c := range e.charges {
			spent[k.shareOf(shareKey{c.AccountID, c.Window}, b.began)] += int64(c.Spent) // a charge of zero does not keep its share
		}
	}
	k.finished = slices.Delete(k.finished, 0, len(b.entries))
	for _, s := range due[:min(len(due), batchUpdates)] {
		spent[s] += 0 // lists the share
		if s.Meter == control.MeterCalls {
			spent[s] = s.unrecorded
		}
	}
	for s := range spent {
		s.held, s.unrecorded, s.syncing = s.held-spent[s], s.unrecorded-spent[s], true
		u, r := control.ShareUpdate{AccountID: s.AccountID, Window: s.window, Spent: uint64(spent[s]), Keep: math.MaxInt64}, resize{}
		if k.restart == control.NoRestart { // until then, the ledger has the previous process's share
			r, _ = s.plan(b.began, periodic, k.closing)
			s.held -= r.back
			u.Keep, u.Need, u.Spare = uint64(max(s.held, 0)), uint64(r.need), uint64(r.spare)
		}
		b.shares = append(b.shares, s)
		b.Updates, b.resizes = append(b.Updates, u), append(b.resizes, r)
	}
	k.sending = b
}

// send proposes a batch until its outcome is known and the local replica shows it.
func (k *Keeper) send(ctx context.Context, b *batch) {
	commands := []ledger.Command{&b.Spending}
	if b.legacy {
		commands = b.asDraws()
	}
	var outcomes []ledger.Outcome
	for {
		one, cancel := context.WithTimeout(ctx, sendTimeout)
		var err error
		if outcomes == nil {
			outcomes, err = k.Cluster.Propose(one, commands)
		}
		if err == nil && len(b.shares) > 0 {
			err = k.Cluster.CatchUp(one)
		}
		if cancel(); err == nil {
			break
		}
		if !k.backOff(ctx, err) {
			return
		}
	}
	if o := outcomes[0]; o.Code != ledger.OK {
		k.Logger.Error("failed to record proxied calls in the audit log", "layer", "L2", "calls", len(b.Calls), "reason", o.Detail)
	}
	k.finish(b, outcomes)
}

// backOff rejects the waiting calls because the control shard is unavailable, and pauses. It returns false if ctx ends.
func (k *Keeper) backOff(ctx context.Context, err error) bool {
	k.mu.Lock()
	for _, s := range k.hot { // it has every share for which a call waits
		if s.reserved == 0 { // otherwise a local call may make room
			s.rejectAll(err)
		}
	}
	k.mu.Unlock()
	return route.Sleep(ctx, sendPause)
}

// finish takes over the shares that a batch was granted.
func (k *Keeper) finish(b *batch, outcomes []ledger.Outcome) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.Cluster.Now()
	for i, s := range b.shares {
		before := s.held
		if b.legacy {
			s.held += int64(outcomes[1+i].Epoch) // the amount drawn; 0 if the draw was rejected
		}
		if granted := k.read(s, now); k.restart != control.NoRestart {
			s.held = 0
		} else if !b.legacy {
			s.held, before = granted, max(before, 0)
		}
		r, got := b.resizes[i], s.held-before
		s.syncing, s.synced, s.queued = false, b.began, !b.legacy && got < r.need
		if got <= 0 && r.need+r.spare > 0 && (s.available > 0 || outcomes[0].Code != ledger.OK) { // for example, the clocks disagree about the window
			s.retryAt = now + retryMillis
		}
		s.serve(now, r.need > 0)
		k.hot[s.shareKey] = s
	}
	if k.sending = nil; b.Restart != control.NoRestart {
		k.restart = control.NoRestart
		k.journal.trusted = true
		k.compact()
	}
}
