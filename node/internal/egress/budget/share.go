package budget

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/problem"
)

// Sizes and lifetimes of shares.
const (
	sparePart      = 16 // a node's spare share is at most this part of the unspent amount
	spareCalls     = 16 // a spare share covers this many calls, or spareDemand times the recent peak
	spareDemand    = 4
	idleMillis     = 30_000 // an unused share is returned after this time
	idleTaskMillis = 2_000  // the same for a task's share, and for concurrency slots
	renewMillis    = control.OpenShareMillis / 3
	openMillis     = control.OpenShareMillis - 5_000 // a node stops using concurrency slots before the ledger reclaims them
	askMillis      = control.WantMillis / 3          // how often a waiting node confirms its place in the queue
	retryMillis    = 200                             // pause after a request failed although the account had enough
	strandedMillis = 5_000                           // calls wait this long for an unreachable node to return its share
	strandedRetry  = 61_000                          // delay suggested after that; long enough that SDKs do not sleep through it
	maxAskedCalls  = 1 << 10                         // queued calls that one request covers
)

// shareKey identifies an account in one window.
type shareKey struct {
	control.AccountID
	window int64
}

// share is this node's part of an account. Times are ledger time in milliseconds.
type share struct {
	shareKey
	held       int64 // the share; negative if calls have used more
	reserved   int64 // by calls in flight
	unrecorded int64 // charges that are not yet in a batch
	calls      int   // tickets that refer to the share
	waiters    []*Ticket

	peak, lastNeed int64 // recent maximum of reserved plus unrecorded; the last reservation
	used, synced   int64 // time of the last call; start of the last successful update
	retryAt        int64
	syncing        bool // a batch with an update of this share is in flight
	queued         bool // the ledger has this node in the account's queue

	accountView
	viewed        int64  // time of the view
	revision      uint64 // Keeper.revision at that time
	strandedSince int64  // when calls began to wait only for unreachable nodes; 0 if they do not
}

// accountView is the state of an account in the local replica.
type accountView struct {
	limit     int64 // 0: the limit no longer exists
	spent     int64
	over      int64 // amount by which spending and shares exceed the limit, for example after it was lowered
	available int64 // amount that this node can be granted
	stranded  int64 // held by unreachable nodes
	rivals    bool  // another node holds a share or waits for one
	yields    bool  // another node waits, so local calls must queue in the ledger too
	full      bool  // the account cannot be created
	format    uint8 // of the control shard; see draws.go

	largestRival int64 // the largest share of another reachable node
}

func (k *Keeper) shareOf(key shareKey, now int64) *share {
	shares := k.sharesLike(key.AccountID)
	s := shares[key]
	if s == nil {
		s = &share{shareKey: key, used: now}
		shares[key] = s
		if key.OfCustomer() {
			k.customers.add(s)
		}
		k.refresh(s, now)
	}
	return s
}

// refresh reads the share's account and serves the calls that can now be decided.
func (k *Keeper) refresh(s *share, now int64) {
	if granted := k.read(s, now); s.format >= ledger.Format3 || s.limit == 0 { // a share may have expired, or its budget was deleted
		s.held = min(s.held, granted)
	}
	s.serve(now, false)
}

// read updates the view of a share's account, and returns the share that the ledger has for this node.
func (k *Keeper) read(s *share, now int64) (granted int64) {
	var a control.Account
	var v accountView
	k.Cluster.View(func(c *control.Control) {
		limit, _ := c.AccountLimit(s.AccountID)
		v.limit = int64(min(limit, maxAmount))
		a, v.full, v.format = c.Account(s.AccountID, s.window, now), !c.HasRoomFor(s.AccountID), c.Format()
	})
	v.spent, v.available = int64(a.Used()), int64(a.Available(k.Node, uint64(v.limit), now))
	v.over = max(v.spent+int64(a.Held())-v.limit, 0)
	if v.format < ledger.Format3 { // shares count as spent
		v.spent -= s.held
	}
	for _, h := range a.Holders {
		if h.Node == k.Node {
			granted = int64(h.Held)
		} else if v.rivals, v.yields = true, v.yields || h.Waits(now); !k.Cluster.Reachable(h.Node) {
			v.stranded += int64(h.Held)
		} else {
			v.largestRival = max(v.largestRival, int64(h.Held))
		}
	}
	s.accountView = v
	s.viewed = now
	s.revision = k.revision
	if v.yields {
		k.hot[s.shareKey] = s
	}
	return granted
}

// surplus returns the part of the share that no call has reserved or used.
func (s *share) surplus() int64 { return s.held - s.reserved - s.unrecorded }

// free returns the amount that new calls may reserve.
func (s *share) free(now int64) int64 {
	if s.Meter == control.MeterOpen && now >= s.synced+openMillis {
		return 0
	}
	return s.surplus() - s.over
}

// need returns the amount that a call must reserve.
func (s *share) need(t *Ticket) int64 {
	switch {
	case !metered(s.Meter):
		return 1
	case t.Free, s.Meter.Money() && t.Call.In > 0 && t.Nano == 0: // or its price is zero
		return 0
	}
	return max(usage{int64(min(t.Tokens, maxAmount)), int64(min(t.Nano, maxAmount))}.on(s.Meter), 1)
}

// covers reports whether a call may reserve need. The last remainder of a budget admits one call of any size,
// once the other calls have ended.
func (s *share) covers(need, now int64) bool {
	free := s.free(now)
	lastRemainder := free > 0 && s.available == 0
	return free >= need || lastRemainder && !s.othersInFlight(need)
}

// othersInFlight reports whether a call that does not fit should wait for other calls. Only a share that could cover
// the call counts as another node's calls, so nodes that each hold a remainder do not wait for each other.
func (s *share) othersInFlight(need int64) bool { return s.reserved > 0 || s.largestRival >= need }

// grantHelps reports whether the available amount is of use to this node. If not, waiting nodes would pass it back and forth.
func (s *share) grantHelps() bool {
	if len(s.waiters) == 0 || s.available == 0 {
		return s.available > 0
	}
	need := s.need(s.waiters[0])
	return s.surplus()+s.available >= need || !s.othersInFlight(need)
}

func (s *share) take(t *Ticket, need int64) {
	s.reserved, s.calls = s.reserved+need, s.calls+1
	s.lastNeed = cmp.Or(need, s.lastNeed)
	s.peak = max(s.peak, s.reserved+s.unrecorded)
	t.holds = append(t.holds, hold{s, need})
}

// enqueue inserts a waiting call by urgency, then by arrival.
func (s *share) enqueue(w *Ticket) {
	w.verdict = make(chan error, 1)
	i, _ := slices.BinarySearchFunc(s.waiters, w, func(a, b *Ticket) int { return cmp.Or(cmp.Compare(b.Urgency, a.Urgency), cmp.Compare(a.id, b.id)) })
	s.waiters = slices.Insert(s.waiters, i, w)
}

// serve admits or rejects waiting calls. ownTurn is true right after the ledger has answered this node's request.
func (s *share) serve(now int64, ownTurn bool) {
	if len(s.waiters) == 0 {
		return
	}
	if err := s.refusal(now); err != nil {
		s.rejectAll(err)
		return
	}
	for len(s.waiters) > 0 && (ownTurn || !s.yields) {
		w := s.waiters[0]
		need := s.need(w)
		if !s.covers(need, now) {
			return
		}
		s.take(w, need)
		s.waiters[0], s.waiters, s.used = nil, s.waiters[1:], now
		w.verdict <- nil
	}
}

func (s *share) rejectAll(err error) {
	for _, w := range s.waiters {
		w.verdict <- err
	}
	s.waiters = nil
}

// SpentError adds the exhausted account to the rejection by a limit that resets.
type SpentError struct {
	Account control.AccountID
	Limit   uint64
	error
}

func (e *SpentError) Unwrap() error { return e.error }

// refusal returns why waiting is pointless, or nil.
func (s *share) refusal(now int64) error {
	left := s.limit - s.spent - s.unrecorded
	if left > s.stranded || !metered(s.Meter) {
		s.strandedSince = 0
	} else if s.strandedSince == 0 {
		s.strandedSince = now
	}
	switch {
	case s.limit == 0 || s.window != s.Meter.Window(now):
		return errChanged
	case s.full && s.OfCustomer():
		return &busyError{s.AccountID, problem.BudgetBusy.Errorf("budget %s already has %d accounts of customers, which is the limit", s.Budget, control.MaxCustomerAccounts).
			WithHint("accounts are deleted when their day or month ends; use fewer limits in this budget, or divide the customers among fleets")}
	case s.full:
		return problem.BudgetBusy.Errorf("budget %s already has accounts for %d agents or tasks, which is the limit", s.Budget, control.MaxAccounts)
	case s.format < ledger.Format3 && s.syncing: // the replica may or may not include the batch
		return nil
	case left <= 0 && s.Meter.PerTask():
		return problem.TaskBudgetSpent(s.Budget, s.Meter.Amount(uint64(s.limit)), s.Of)
	case left <= 0:
		return &SpentError{s.AccountID, uint64(s.limit), problem.BudgetSpent(s.Budget, describeLimit(s.AccountID, s.limit), s.Meter.End(s.window), now)}
	case s.strandedSince != 0 && now >= s.strandedSince+strandedMillis:
		return &SpentError{s.AccountID, uint64(s.limit), problem.BudgetStranded(s.Budget, describeLimit(s.AccountID, s.limit), strandedRetry)}
	}
	return nil
}

// changed serves a share's queue after a local change, and has Run examine the share if it may need a command.
func (k *Keeper) changed(s *share, now int64) {
	s.serve(now, false)
	due := s.available > 0 || s.rivals || s.over > 0
	if len(s.waiters) == 0 { // a plan reads the whole queue
		_, due = s.plan(now, false, k.closing)
	}
	k.hot[s.shareKey] = s
	if due {
		k.Wake()
	}
}

// spare returns the surplus that a busy node should hold. It is small, because it is lost with the node.
func (s *share) spare() int64 {
	spare := min((s.limit-s.spent)/sparePart, max(spareDemand*s.peak, spareCalls*s.lastNeed))
	if s.yields || s.over > 0 || spare < s.lastNeed || s.lastNeed == 0 {
		return 0
	}
	return spare
}

func (s *share) idle(now int64) bool {
	timeout := int64(idleMillis)
	if !s.Meter.Resets() {
		timeout = idleTaskMillis
	}
	return len(s.waiters) == 0 && now-s.used > timeout
}

// resize is a planned change of a share.
type resize struct{ back, need, spare int64 }

// plan returns how the share should change, and whether that is worth a command. A periodic plan also
// returns what the node does not need.
func (s *share) plan(now int64, periodic, closing bool) (r resize, due bool) {
	if s.window != s.Meter.Window(now) {
		return r, false
	}
	for i := 0; i < min(len(s.waiters), maxAskedCalls) && r.need-s.surplus() <= s.limit; i++ { // no grant exceeds the limit
		r.need += s.need(s.waiters[i])
	}
	surplus, spare := s.surplus(), s.spare()
	if closing || s.idle(now) {
		spare = 0
	}
	hoards := metered(s.Meter) && surplus > 2*(s.limit-s.spent)/sparePart // too much to risk until the next periodic batch
	if s.yields || s.over > 0 {
		r.back = max(surplus, 0)
	} else if r.need == 0 && (periodic || closing || hoards) && surplus > 2*spare {
		r.back = surplus - spare
	}
	if surplus -= r.back; r.need > 0 {
		r.need, r.spare = max(r.need-surplus, 0), spare
	} else if spare > 0 && surplus < spare/2 {
		r.spare = spare - surplus
	}
	expired := s.Meter == control.MeterOpen && s.held > 0 && now >= s.synced+renewMillis
	asks := now >= s.retryAt && (r.need+r.spare > 0 && s.grantHelps() || r.need > 0 && s.rivals && (!s.queued || now >= s.synced+askMillis))
	reports := s.unrecorded > 0 && (s.yields || periodic || closing)
	return r, r.back > 0 || asks || reports || expired || s.queued && r.need == 0
}

// unused reports whether the share can be forgotten.
func (s *share) unused(now int64) bool {
	past := s.window != s.Meter.Window(now)
	return s.calls == 0 && len(s.waiters) == 0 && (past && s.Meter == control.MeterCalls || s.unrecorded == 0 && (past || s.held <= 0 && !s.queued && s.idle(now)))
}
