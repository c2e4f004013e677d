package ledger

import (
	"fmt"
	"slices"
)

const kindSpending kind = 31

// MaxShareUpdates is the maximum number of share updates in one command.
const MaxShareUpdates = 1 << 14

// Spending records a batch of a node's calls, charges them to their accounts and resizes the node's
// shares, all in one step. It replaces [CallsMade] and [BudgetDraw] since Format3. The node reads its
// new shares from [Control.Account].
type Spending struct {
	Node    uint64 // raft ID
	Number  uint64 // increases with each of the node's batches, including CallsMade; used for deduplication
	Calls   []Call
	Updates []ShareUpdate
	Restart Restart // applied after Updates
}

// ShareUpdate charges an account and resizes a node's share of it.
type ShareUpdate struct {
	AccountID
	Window int64  // the update is ignored unless this is the current window
	Spent  uint64 // charged to the account, and deducted from the share
	Keep   uint64 // any part of the share beyond this amount is returned
	Need   uint64 // requested for queued calls; the node joins the queue if it gets less
	Spare  uint64 // requested in addition, for future calls
}

// Restart tells the ledger what to do with the shares that a node held before it restarted. The
// values are part of the encoding.
type Restart uint8

// The ways to end the shares of an earlier process.
const (
	NoRestart       Restart = iota
	RestartComplete         // every call is recorded, so the shares are returned
	RestartUnknown          // calls may be missing, so the shares count as lost
)

func (*Spending) kind() kind { return kindSpending }

// Append implements Command.
func (c *Spending) Append(dst []byte) []byte {
	dst = appendUint(appendUint(appendUint(appendHead(dst, kindSpending), c.Node), c.Number), uint64(len(c.Calls)))
	for i := range c.Calls {
		x := &c.Calls[i]
		dst = append(appendString(x.append(dst), x.Model), x.Root[:]...)
		dst = appendBool(appendBool(appendString(dst, x.Ancestors), x.Estimated), x.Unpriced)
	}
	dst = appendUint(dst, uint64(len(c.Updates)))
	for _, u := range c.Updates {
		dst = appendUint(appendUint(appendUint(appendUint(appendInt(u.appendID(dst), u.Window), u.Spent), u.Keep), u.Need), u.Spare)
	}
	return append(dst, uint8(c.Restart))
}

func (c *Spending) read(r *reader) {
	c.Node, c.Number = r.uint(), r.uint()
	for range r.count(minCallBytes) {
		x := readCall(r)
		x.Model = r.string()
		r.fixed(x.Root[:])
		x.Ancestors, x.Estimated, x.Unpriced = r.text(), r.bool(), r.bool()
		c.Calls = append(c.Calls, x)
	}
	for range r.count(minAccountIDBytes + 5) {
		c.Updates = append(c.Updates, ShareUpdate{readAccountID(r), r.int(), r.uint(), r.uint(), r.uint(), r.uint()})
	}
	c.Restart = Restart(r.u8())
}

// LastBatch returns the number of a node's last [Spending] or [CallsMade], or 0.
func (c *Control) LastBatch(node uint64) uint64 {
	last, _ := c.callCounts.value(raftName(node))
	return last.number
}

func (c *Control) spending(x *Spending) Outcome {
	if len(x.Updates) > MaxShareUpdates || x.Restart > RestartUnknown {
		return invalidf("the batch has more than %d share updates, or an unknown kind of restart", MaxShareUpdates)
	}
	if o := c.recordCalls(x.Node, x.Number, x.Calls, (*Call).pricedDetail); o.Code != OK || o.Replayed {
		return o
	}
	for i := range x.Updates {
		c.updateShare(x.Node, &x.Updates[i])
	}
	if x.Restart != NoRestart {
		c.endShares(x.Node, x.Restart)
	}
	return Outcome{}
}

// updateShare applies one update. It ignores one that has become obsolete, because the calls in the
// same command must be recorded in any case.
func (c *Control) updateShare(node uint64, u *ShareUpdate) {
	b := c.budgets.get(u.Budget)
	if b == nil || !u.valid() || u.Window != u.Meter.Window(c.now) || !c.HasRoomFor(u.AccountID) {
		return
	}
	a, limit := c.Account(u.AccountID, u.Window, c.now), b.Limit(u.Meter)
	h, before := a.Holder(node), a.Used()
	a.Spent = addAmounts(a.Spent, u.Spent)
	h.Held = min(u.Keep, h.Held-min(u.Spent, h.Held))
	a.setHolder(h)
	got := min(addAmounts(u.Need, u.Spare), a.Available(node, limit, c.now))
	if got > 0 || !h.Waits(c.now) { // a node that was served goes to the end of the queue
		h.Since = c.index
	}
	h.Held, h.Want, h.Millis = h.Held+got, u.Need-min(got, u.Need), c.now
	a.setHolder(h)
	c.putAccount(a)
	c.recordSpent(b, &a, before)
}

// endShares ends every share of a node.
func (c *Control) endShares(node uint64, how Restart) {
	for _, old := range slices.Clone(c.accounts.rows) {
		if old.Holder(node) == (Holder{Node: node}) {
			continue
		}
		a := c.Account(old.AccountID, old.Window, c.now)
		before := a.Used()
		if a.Meter == MeterCalls || how == RestartUnknown && a.Meter != MeterOpen { // the journal does not count calls
			a.Lost = addAmounts(a.Lost, a.Holder(node).Held)
		}
		a.setHolder(Holder{Node: node})
		c.putAccount(a)
		c.recordSpent(c.budgets.get(a.Budget), &a, before)
	}
}

// recordSpent writes an audit record when an account becomes nearly or fully spent.
func (c *Control) recordSpent(b *Budget, a *Account, before uint64) {
	limit := b.Limit(a.Meter)
	percent := crossedPercent(before, a.Used(), limit)
	if percent == 0 {
		return
	}
	r := Record{Verb: VerbBudgetSpent, Fleet: b.Fleet, Task: b.Extension.Task, Detail: cut(fmt.Sprintf("%s: %d %% of %s are spent", b.Name, percent, a.Meter.Amount(limit)), maxDetailBytes)}
	if !a.Meter.PerTask() {
		r.Agent = a.Of
	} else if id, err := ParseTaskID(a.Of); err == nil {
		r.Task = id
	}
	c.record(r)
}

// pricedDetail is the call's detail with its model and cost. It shortens the path if necessary.
func (x *Call) pricedDetail() string {
	short := *x
	short.Path = cut(x.Path, maxDetailBytes/2)
	s := short.detail()
	if x.Model != "" {
		s += ", model " + cut(x.Model, maxDetailBytes/4)
	}
	if x.Nano > 0 {
		s += ", cost " + moneyText(x.Nano)
	}
	if x.Estimated {
		s += ", estimated"
	}
	if x.Unpriced {
		s += ", unpriced"
	}
	return s
}
