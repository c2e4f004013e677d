package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Since Format3, each limit of a budget has an account. It holds the amount that recorded calls have
// spent, and the share that each node may spend without asking. The ledger grants a share only while
// spending and shares together stay within the limit.

// Account limits and timeouts.
const (
	MaxAccounts     = 1 << 16 // per budget: one for each limit and agent or task
	OpenShareMillis = 30_000  // lifetime of a MeterOpen share that its node does not renew
	WantMillis      = 3_000   // lifetime of a node's place in an account's queue, unless it asks again
	maxAmount       = 1 << 60 // sums of amounts saturate here
)

// AccountID identifies an account.
type AccountID struct {
	Budget string
	Meter  Meter
	Of     string // the root task for a per-task meter, the payer if Budget.Each is set, or empty; see also [CustomerAccount]
}

// Account is the usage of one limit in one window.
type Account struct {
	AccountID
	Window  int64
	Spent   uint64   // charged for recorded calls
	Lost    uint64   // shares whose use is unknown, because their node lost its call journal
	Millis  int64    // time of the last change
	Holders []Holder // by node
	Since   int64    // of a customer's account: time of its first use in the window

	name string // the row key
}

// Holder is one node's part of an [Account].
type Holder struct {
	Node   uint64 // raft ID
	Held   uint64 // the node's share
	Want   uint64 // the additional amount that the node's queued calls need
	Since  uint64 // log index at which the node joined the queue
	Millis int64  // time of the node's last update
}

// Waits reports whether the node is in the account's queue.
func (h *Holder) Waits(now int64) bool { return h.Want > 0 && now < h.Millis+WantMillis }

func addAmounts(a, b uint64) uint64 { return min(min(a, maxAmount)+min(b, maxAmount), maxAmount) }

// Used returns the amount that can never be granted again in this window.
func (a *Account) Used() uint64 { return addAmounts(a.Spent, a.Lost) }

// Held returns the sum of the nodes' shares.
func (a *Account) Held() (sum uint64) {
	for _, h := range a.Holders {
		sum = addAmounts(sum, h.Held)
	}
	return sum
}

// Holder returns a node's part, which is zero if the node has none.
func (a *Account) Holder(node uint64) Holder {
	for _, h := range a.Holders {
		if h.Node == node {
			return h
		}
	}
	return Holder{Node: node}
}

// Available returns the amount that a node can be granted. Nodes that have waited longer come first.
func (a *Account) Available(node, limit uint64, now int64) uint64 {
	own, taken := a.Holder(node), addAmounts(a.Used(), a.Held())
	for _, h := range a.Holders {
		if h.Node != node && h.Waits(now) && (!own.Waits(now) || h.Since < own.Since) {
			taken = addAmounts(taken, h.Want)
		}
	}
	return limit - min(taken, limit)
}

func (a *Account) setHolder(h Holder) {
	a.Holders = slices.DeleteFunc(a.Holders, func(x Holder) bool { return x.Node == h.Node })
	if h.Held > 0 || h.Want > 0 {
		i, _ := slices.BinarySearchFunc(a.Holders, h.Node, func(x Holder, node uint64) int { return cmp.Compare(x.Node, node) })
		a.Holders = slices.Insert(a.Holders, i, h)
	}
}

// Account returns a copy of an account as of now. It is empty if nothing was used in that window.
func (c *Control) Account(id AccountID, window, now int64) Account {
	a := Account{AccountID: id, Window: window, name: id.rowKey()}
	if old := c.storedAccount(id, a.name); old != nil && old.Window == window {
		a = old.asOf(now)
	}
	a.Spent = addAmounts(a.Spent, c.drawnBefore(id, window))
	return a
}

// asOf returns a copy of a stored account without its expired holders.
func (a *Account) asOf(now int64) Account {
	current := *a
	current.Holders = slices.DeleteFunc(slices.Clone(a.Holders), func(h Holder) bool {
		return h.Held == 0 && !h.Waits(now) || a.Meter == MeterOpen && now >= h.Millis+OpenShareMillis
	})
	return current
}

// drawnBefore returns the amount that [BudgetDraw] commands took in a window, before the cluster had accounts.
func (c *Control) drawnBefore(id AccountID, window int64) uint64 {
	if len(c.shares.rows) == 0 || id.Meter == MeterOpen {
		return 0
	}
	if s := c.shares.get((&Share{Budget: id.Budget, Of: id.Of, Meter: id.Meter}).key()); s != nil && s.Window == window {
		return s.Drawn
	}
	return 0
}

// putAccount stores an account that [Control.Account] returned.
func (c *Control) putAccount(a Account) {
	a.Spent, a.Millis = a.Spent-min(a.Spent, c.drawnBefore(a.AccountID, a.Window)), c.now
	switch {
	case c.inCustomerTable(a.AccountID):
		c.putCustomerAccount(&a)
	case a.Used() == 0 && len(a.Holders) == 0:
		c.accounts.remove(a.name)
	default:
		c.accounts.put(&a)
	}
}

// StoredAccounts returns a budget's accounts, including those of past windows. Callers must not modify them.
func (c *Control) StoredAccounts(budget string) []*Account {
	return slices.Clone(c.accounts.withPrefix(budget + "\x00"))
}

// Accounts returns copies of a budget's accounts for the current windows of its limits. For a budget with EachCustomer,
// use [Control.Customers].
func (c *Control) Accounts(b *Budget, now int64) (list []Account) {
	if b.Extension.EachCustomer {
		return nil
	}
	add := func(id AccountID, window int64) {
		if b.Limit(id.Meter) > 0 && window == id.Meter.Window(now) {
			list = append(list, c.Account(id, window, now))
		}
	}
	for _, a := range c.accounts.withPrefix(b.Name + "\x00") {
		add(a.AccountID, a.Window)
	}
	for _, s := range c.shares.withPrefix(b.Name + "\x00") {
		id := AccountID{s.Budget, s.Meter, s.Of}
		if a := c.accounts.get(id.rowKey()); a == nil || a.Window != s.Window {
			add(id, s.Window)
		}
	}
	return list
}

// HasRoomFor reports whether an account exists or can be created.
func (c *Control) HasRoomFor(id AccountID) bool {
	if c.inCustomerTable(id) {
		return c.hasRoomForCustomer(id)
	}
	return len(c.accounts.rows) < MaxAccounts || c.accounts.get(id.rowKey()) != nil || len(c.accounts.withPrefix(id.Budget+"\x00")) < MaxAccounts
}

// AccountsDelete deletes accounts that are no longer needed. It skips those that changed after IdleSince.
type AccountsDelete struct {
	IdleSince int64
	Accounts  []AccountID
}

func (c *Control) accountsDelete(x *AccountsDelete) shard.Outcome {
	named := make(map[AccountID]bool, len(x.Accounts))
	for _, id := range x.Accounts {
		if c.inCustomerTable(id) {
			c.deleteCustomerAccount(id, x.IdleSince)
		} else {
			named[id] = true
		}
	}
	removeRows(&c.accounts, func(a *Account) bool { return a.Millis <= x.IdleSince && named[a.AccountID] })
	return shard.Outcome{}
}

const (
	minAccountIDBytes = 3
	minHolderBytes    = 5
)

func (id AccountID) rowKey() string { return id.Budget + "\x00" + string(rune(id.Meter)) + id.Of }

func (id AccountID) valid() bool {
	return id.Meter != 0 && id.Meter <= LastMeter && len(id.Of) <= wire.MaxNameBytes && !strings.Contains(id.Budget, "\x00")
}

func (id AccountID) appendID(dst []byte) []byte {
	return wire.AppendString(append(wire.AppendString(dst, id.Budget), uint8(id.Meter)), id.Of)
}

func readAccountID(r *wire.Reader) AccountID { return AccountID{r.Str(), Meter(r.U8()), r.Str()} }

func (a *Account) key() string { return a.name }

func (a *Account) append(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendUint(wire.AppendUint(wire.AppendInt(a.appendID(dst), a.Window), a.Spent), a.Lost), a.Millis)
	dst = wire.AppendUint(dst, uint64(len(a.Holders)))
	for _, h := range a.Holders {
		dst = wire.AppendInt(wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, h.Node), h.Held), h.Want), h.Since), h.Millis)
	}
	if a.Since != 0 {
		dst = wire.AppendInt(dst, a.Since)
	}
	return dst
}

func (a *Account) read(r *wire.Reader) {
	a.AccountID, a.Window, a.Spent, a.Lost, a.Millis = readAccountID(r), r.Int(), r.Uint(), r.Uint(), r.Int()
	for range r.Count(minHolderBytes) {
		a.Holders = append(a.Holders, Holder{r.Uint(), r.Uint(), r.Uint(), r.Uint(), r.Int()})
	}
	if r.Err == nil && len(r.Rest()) > 0 {
		a.Since = r.Int()
	}
	a.name = a.rowKey()
}

const (
	kindSpending        wire.Kind = 31
	kindSpendingFormat9 wire.Kind = 82 // a Spending in which a call has a customer
)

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
	Restart Restart  // applied after Updates
	Charges []Charge // for the estimated calls; since Format4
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

func (c *Spending) CommandKind() wire.Kind {
	for i := range c.Calls {
		if c.Calls[i].Customer != "" {
			return kindSpendingFormat9
		}
	}
	if len(c.Charges) > 0 {
		return kindSpendingFormat4
	}
	return kindSpending
}

// Append implements Command.
func (c *Spending) Append(dst []byte) []byte {
	kind := c.CommandKind()
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendHead(dst, kind), c.Node), c.Number), uint64(len(c.Calls)))
	for i := range c.Calls {
		dst = c.Calls[i].appendPriced(dst)
		if kind == kindSpendingFormat9 {
			dst = wire.AppendString(dst, c.Calls[i].Customer)
		}
	}
	dst = wire.AppendUint(dst, uint64(len(c.Updates)))
	for _, u := range c.Updates {
		dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendInt(u.appendID(dst), u.Window), u.Spent), u.Keep), u.Need), u.Spare)
	}
	dst = append(dst, uint8(c.Restart))
	if kind != kindSpending {
		dst = wire.AppendUint(dst, uint64(len(c.Charges)))
	}
	for i := range c.Charges {
		dst = c.Charges[i].appendBase(dst)
	}
	return dst
}

func (c *Spending) read(r *wire.Reader) {
	c.Node, c.Number = r.Uint(), r.Uint()
	if r.Err != nil {
		return
	}
	kind := wire.Kind(r.Data[1])
	for range r.Count(minCallBytes) {
		call := readPricedCall(r)
		if kind == kindSpendingFormat9 {
			call.Customer = r.Str()
		}
		c.Calls = append(c.Calls, call)
	}
	for range r.Count(minAccountIDBytes + 5) {
		c.Updates = append(c.Updates, ShareUpdate{readAccountID(r), r.Int(), r.Uint(), r.Uint(), r.Uint(), r.Uint()})
	}
	c.Restart = Restart(r.U8())
	if r.Err != nil || kind == kindSpending {
		return
	}
	for range r.Count(3) {
		c.Charges = append(c.Charges, readChargeBase(r))
	}
	if c.CommandKind() != kind {
		r.Fail("the batch belongs to another command")
	}
}

// LastBatch returns the number of a node's last [Spending] or [CallsMade], or 0.
func (c *Control) LastBatch(node uint64) uint64 {
	last, _ := c.callCounts.value(raftName(node))
	return last.number
}

func (c *Control) spending(x *Spending) shard.Outcome {
	if len(x.Updates) > MaxShareUpdates || x.Restart > RestartUnknown {
		return invalidf("the batch has more than %d share updates, or an unknown kind of restart", MaxShareUpdates)
	}
	if o := c.recordCalls(x.Node, x.Number, x.Calls, (*Call).pricedDetail); o.Code != shard.OK || o.Replayed {
		return o
	}
	c.storeCharges(x)
	for i := range x.Updates {
		c.updateShare(x.Node, &x.Updates[i])
	}
	if x.Restart != NoRestart {
		c.endShares(x.Node, x.Restart)
	}
	return shard.Outcome{}
}

// updateShare applies one update. It ignores one that has become obsolete, because the calls in the
// same command must be recorded in any case.
func (c *Control) updateShare(node uint64, u *ShareUpdate) {
	b := c.budgets.get(u.Budget)
	if b == nil || !u.valid() || u.Window != u.Meter.Window(c.now) || !c.HasRoomFor(u.AccountID) {
		return
	}
	a := c.Account(u.AccountID, u.Window, c.now)
	limit, _ := c.AccountLimit(u.AccountID)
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
	c.recordSpent(b, &a, before, limit)
}

// endShares ends every share of a node.
func (c *Control) endShares(node uint64, how Restart) {
	accounts := slices.Clone(c.accounts.rows)
	for x := range c.customerAccounts.all {
		if a := x.(*Account); len(a.Holders) > 0 {
			accounts = append(accounts, a)
		}
	}
	for _, old := range accounts {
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
		limit, _ := c.AccountLimit(a.AccountID)
		c.recordSpent(c.budgets.get(a.Budget), &a, before, limit)
	}
}

// recordSpent writes an audit record when an account becomes nearly or fully spent.
func (c *Control) recordSpent(b *Budget, a *Account, before, limit uint64) {
	percent := crossedPercent(before, a.Used(), limit)
	if percent == 0 {
		return
	}
	r := shard.Record{Verb: shard.VerbBudgetSpent, Fleet: b.Fleet, Task: b.Extension.Task, Detail: wire.Cut(fmt.Sprintf("%s: %d %% of %s are spent", b.Name, percent, a.Meter.Amount(limit)), wire.MaxDetailBytes)}
	if c.inCustomerTable(a.AccountID) {
		customer, _ := a.Customer()
		r.Provenance = customerProvenance(customer)
	} else if !a.Meter.PerTask() {
		r.Agent = a.Of
	} else if id, err := shard.ParseTaskID(a.Of); err == nil {
		r.Task = id
	}
	c.record(r)
}

// pricedDetail is the call's detail with its model and cost. It shortens the path if necessary.
func (x *Call) pricedDetail() string {
	short := *x
	short.Path = wire.Cut(x.Path, wire.MaxDetailBytes/2)
	s := short.detail()
	if x.Model != "" {
		s += ", model " + wire.Cut(x.Model, wire.MaxDetailBytes/4)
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
