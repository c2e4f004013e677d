package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Budgets limit the calls that agents make with credentials. Each node holds a share of a budget, so
// individual calls need no log entry. Before Format3, nodes take shares with [BudgetDraw], and a share
// counts as spent until it is returned. Since Format3, they use accounts; see accounts.go.

// Budget limits.
const (
	MaxBudgets        = 1 << 8
	maxShares         = 1 << 13 // one share per budget, agent and meter
	openShareMillis   = 60_000  // lifetime of a node's MeterOpen share unless it draws again
	budgetWarnPercent = 80      // warning threshold, in percent
	maxDrawnNodes     = 1 << 7
	minNodeDrawBytes  = 5
)

// Budget limits the calls that match its credential, fleet and agent.
type Budget struct {
	Name       string
	Credential string // empty: any
	Fleet      string // empty: any
	Agent      string // agent ID pattern; empty: any
	Each       bool   // the limits apply to each [Control.Payer] separately
	Limits     [NumMeters]uint64
	By         string
	Millis     int64 // time of the last update

	Extension BudgetExtension
}

// BudgetExtension holds the settings of a budget that need Format3.
type BudgetExtension struct {
	Task   shard.TaskID // only calls for this task and its descendants match; zero: any
	Limits [LastMeter + 1 - meterEnd]uint64

	EachCustomer bool // the limits apply to each customer of Fleet separately; since Format9
}

// Limit returns the budget's limit for a meter, or 0 if it has none.
func (x *Budget) Limit(m Meter) uint64 {
	if m < meterEnd {
		return x.Limits[m]
	} else if m <= LastMeter {
		return x.Extension.Limits[m-meterEnd]
	}
	return 0
}

// SetLimit sets the budget's limit for a valid meter.
func (x *Budget) SetLimit(m Meter, limit uint64) {
	if m < meterEnd {
		x.Limits[m] = limit
	} else {
		x.Extension.Limits[m-meterEnd] = limit
	}
}

// BudgetPutExtended is a [BudgetPut] that includes the budget's Extension.
type BudgetPutExtended struct{ Budget }

const (
	kindBudgetPutExtended wire.Kind = 30
	kindBudgetPutFormat9  wire.Kind = 83 // a BudgetPutExtended with EachCustomer
)

// CommandKind implements Command.
func (c *BudgetPutExtended) CommandKind() wire.Kind {
	if c.Extension.EachCustomer {
		return kindBudgetPutFormat9
	}
	return kindBudgetPutExtended
}

// Append implements Command.
func (c *BudgetPutExtended) Append(dst []byte) []byte {
	return c.Extension.append(c.appendBase(wire.AppendHead(dst, c.CommandKind())))
}

func (c *BudgetPutExtended) read(r *wire.Reader) {
	c.readBase(r)
	c.Extension.read(r)
	c.Extension.EachCustomer = r.Err == nil && wire.Kind(r.Data[1]) == kindBudgetPutFormat9
}

// BudgetPut creates or replaces a budget without an Extension. The ledger sets Millis.
type BudgetPut struct{ Budget }

// Append implements Command.
func (c *BudgetPut) Append(dst []byte) []byte {
	return c.appendBase(wire.AppendHead(dst, kindBudgetPut))
}

func (c *BudgetPut) read(r *wire.Reader) { c.readBase(r) }

// BudgetRemove deletes a budget.
type BudgetRemove struct{ Name, By string }

// BudgetDraw returns a node's unused amount (Back) to a budget and requests a new one (More).
// Outcome.Epoch holds the amount granted.
type BudgetDraw struct {
	Node       uint64 // raft ID
	Number     uint64 // increases with each of the node's draws on this share
	Budget     string
	Of         string // the agent, if Budget.Each is set
	Meter      Meter
	Window     int64
	More, Back uint64
}

// Share is the amount that nodes have drawn from a budget in the current window.
type Share struct {
	Budget, Of string
	Meter      Meter
	Window     int64
	Drawn      uint64
	Nodes      []NodeDraw // by node
}

// NodeDraw is one node's part of a [Share].
type NodeDraw struct {
	Node, Number uint64
	Got          uint64 // granted by the last draw
	Held         uint64 // total held
	EndMillis    int64  // expiry of a MeterOpen share; 0: never
}

// Budgets returns the budgets, sorted by name. Callers must not modify them.
func (c *Control) Budgets() []*Budget { return slices.Clone(c.budgets.rows) }

// Budget returns the budget with the given name, or nil. Callers must not modify it.
func (c *Control) Budget(name string) *Budget { return c.budgets.get(name) }

// Shares returns the amounts that nodes have drawn. Callers must not modify them.
func (c *Control) Shares() []*Share { return slices.Clone(c.shares.rows) }

func (c *Control) budgetPut(x *BudgetPut) shard.Outcome { return c.putBudget(&x.Budget, "") }

func (c *Control) budgetPutExtended(x *BudgetPutExtended) shard.Outcome {
	return c.putBudget(&x.Budget, "")
}

func (c *Control) putBudget(x *Budget, manager string) shard.Outcome {
	return c.delegate(c.storeBudget(x), TableBudgets, x.Name, manager, shard.Record{Verb: shard.VerbBudgetPut, Actor: x.By, Fleet: x.Fleet})
}

func (c *Control) storeBudget(x *Budget) shard.Outcome {
	if x.Name == "" || strings.Contains(x.Name, "\x00") || max(len(x.Name), len(x.Credential), len(x.Fleet), len(x.Agent), len(x.By)) > wire.MaxNameBytes ||
		x.Limits == [NumMeters]uint64{} && x.Extension.Limits == (BudgetExtension{}).Limits {
		return invalidf("a budget requires a name and at least one limit, and no name may exceed %d bytes", wire.MaxNameBytes)
	}
	now := *x
	now.Millis = c.now
	old, known := c.budgets.value(x.Name)
	if detail := c.checkCustomerBudget(&old, x); detail != "" {
		return invalid(detail)
	}
	switch old.Millis = c.now; {
	case old == now:
		return shard.Outcome{Replayed: true}
	case !known && c.budgets.full():
		return invalidf("the limit of %d budgets is reached; remove unused budgets", MaxBudgets)
	}
	if old.Fleet != now.Fleet && c.customerAccounts.budgets[x.Name] != nil {
		c.removeCustomers(x.Name)
		c.detachCharges(x.Name)
	}
	c.budgets.put(&now)
	c.record(shard.Record{Verb: shard.VerbBudgetPut, Actor: x.By, Fleet: x.Fleet, Detail: now.detail()})
	c.countEarlierCalls(&old, &now)
	return shard.Outcome{}
}

func (x *Budget) detail() string {
	s := x.Name + ":"
	for m := MeterCalls; m <= LastMeter; m++ {
		if x.Limit(m) > 0 {
			s += " " + m.Amount(x.Limit(m))
		}
	}
	if !x.Extension.Task.IsZero() {
		s += " for task " + x.Extension.Task.String()
	}
	if x.Extension.EachCustomer {
		s += " for each customer"
	}
	return wire.Cut(s, wire.MaxDetailBytes)
}

func (c *Control) budgetRemove(x *BudgetRemove) shard.Outcome {
	old, o := removableRow(&c.budgets, x.Name, x.By, "budget")
	if old != nil {
		c.budgets.remove(x.Name)
		c.managers.remove(managedKey(TableBudgets, x.Name))
		removeRows(&c.shares, func(s *Share) bool { return s.Budget == x.Name })
		removeRows(&c.accounts, func(a *Account) bool { return a.Budget == x.Name })
		c.removeCustomers(x.Name)
		c.detachCharges(x.Name)
		c.record(shard.Record{Verb: shard.VerbBudgetRemove, Actor: x.By, Fleet: old.Fleet, Detail: x.Name})
	}
	return o
}

func (c *Control) budgetDraw(x *BudgetDraw) shard.Outcome {
	b := c.budgets.get(x.Budget)
	switch {
	case x.Meter == 0 || x.Meter >= meterEnd || len(x.Of) > wire.MaxNameBytes || strings.Contains(x.Of, "\x00"):
		return invalid("the meter is unknown, or the agent ID is invalid")
	case b == nil || b.Limits[x.Meter] == 0:
		return shard.Outcome{Code: shard.NotFound, Detail: "the budget has no such limit"}
	case x.Window != x.Meter.Window(c.now):
		return shard.Outcome{Code: shard.NotDue, Detail: "the requested budget window is not the current one"}
	}
	s := Share{Budget: x.Budget, Of: x.Of, Meter: x.Meter, Window: x.Window}
	old, has := c.shares.value(s.key())
	if has && old.Window == x.Window {
		s = old
		s.Nodes = slices.Clone(s.Nodes)
	}
	k, drew := slices.BinarySearchFunc(s.Nodes, x.Node, func(d NodeDraw, node uint64) int { return cmp.Compare(d.Node, node) })
	if drew && x.Number <= s.Nodes[k].Number {
		return shard.Outcome{Replayed: true, Epoch: s.Nodes[k].Got}
	}
	if !drew {
		past := func(s *Share) bool { return s.Window != s.Meter.Window(c.now) }
		if c.node(x.Node) == nil || len(s.Nodes) == maxDrawnNodes || !has && c.shares.full() && !removeRows(&c.shares, past) {
			return invalid("the node is unknown, or too many budget shares are in use")
		}
		s.Nodes = slices.Insert(s.Nodes, k, NodeDraw{Node: x.Node})
	}
	got := s.draw(x, k, b.Limits[x.Meter], c.now)
	c.shares.put(&s)
	c.recordBudgetThreshold(b, &s, got)
	return shard.Outcome{Epoch: got}
}

// draw grants s.Nodes[k] the requested amount, or the remaining budget if that is less.
func (s *Share) draw(x *BudgetDraw, k int, limit uint64, now int64) (got uint64) {
	for i := range s.Nodes {
		if d := &s.Nodes[i]; i != k && d.EndMillis != 0 && d.EndMillis < now { // reclaim an expired share
			s.Drawn -= d.Held
			d.Held, d.EndMillis = 0, 0
		}
	}
	d := &s.Nodes[k]
	back := min(x.Back, d.Held)
	s.Drawn -= back
	got = min(x.More, limit-min(s.Drawn, limit))
	s.Drawn += got
	d.Number, d.Got, d.Held = x.Number, got, d.Held-back+got
	if x.Meter == MeterOpen {
		d.EndMillis = now + openShareMillis
	}
	return got
}

// recordBudgetThreshold writes an audit record when a budget is nearly or fully drawn. Actual spending is in
// the records of the calls.
func (c *Control) recordBudgetThreshold(b *Budget, s *Share, got uint64) {
	limit := b.Limits[s.Meter]
	if percent := crossedPercent(s.Drawn-got, s.Drawn, limit); percent > 0 && s.Meter != MeterOpen {
		c.record(shard.Record{Verb: shard.VerbBudgetSpent, Fleet: b.Fleet, Agent: s.Of, Detail: wire.Cut(fmt.Sprintf("%s: %d %% of %s are given out", b.Name, percent, s.Meter.Amount(limit)), wire.MaxDetailBytes)})
	}
}

// crossedPercent returns the highest reported percentage of limit that usage has just reached, or 0.
func crossedPercent(before, after, limit uint64) uint64 {
	for _, percent := range []uint64{100, budgetWarnPercent} {
		if at := limit/100*percent + limit%100*percent/100; before < at && after >= at {
			return percent
		}
	}
	return 0
}

func (x *Budget) key() string { return x.Name }

func (x *Budget) append(dst []byte) []byte {
	if dst = x.appendBase(dst); x.Extension != (BudgetExtension{}) {
		dst = x.Extension.append(dst)
	}
	if x.Extension.EachCustomer {
		dst = wire.AppendBool(dst, true)
	}
	return dst
}

func (x *Budget) read(r *wire.Reader) {
	if x.readBase(r); r.Err == nil && len(r.Rest()) > 0 {
		x.Extension.read(r)
	}
	if r.Err == nil && len(r.Rest()) > 0 {
		x.Extension.EachCustomer = r.Bool()
	}
}

func (x *BudgetExtension) append(dst []byte) []byte {
	dst = append(dst, x.Task[:]...)
	for _, limit := range x.Limits {
		dst = wire.AppendUint(dst, limit)
	}
	return dst
}

func (x *BudgetExtension) read(r *wire.Reader) {
	r.Fixed(x.Task[:])
	for i := range x.Limits {
		x.Limits[i] = r.Uint()
	}
}

func (x *Budget) appendBase(dst []byte) []byte {
	dst = wire.AppendString(wire.AppendString(wire.AppendString(wire.AppendString(dst, x.Name), x.Credential), x.Fleet), x.Agent)
	dst = wire.AppendBool(dst, x.Each)
	for _, limit := range x.Limits[1:] {
		dst = wire.AppendUint(dst, limit)
	}
	return wire.AppendInt(wire.AppendString(dst, x.By), x.Millis)
}

func (x *Budget) readBase(r *wire.Reader) {
	x.Name, x.Credential, x.Fleet, x.Agent, x.Each = r.Str(), r.Str(), r.Str(), r.Str(), r.Bool()
	for i := range x.Limits[1:] {
		x.Limits[i+1] = r.Uint()
	}
	x.By, x.Millis = r.Str(), r.Int()
}

func (s *Share) key() string { return s.Budget + "\x00" + s.Of + "\x00" + string(rune(s.Meter)) }

func (s *Share) append(dst []byte) []byte {
	dst = append(wire.AppendString(wire.AppendString(dst, s.Budget), s.Of), uint8(s.Meter))
	dst = wire.AppendUint(wire.AppendUint(wire.AppendInt(dst, s.Window), s.Drawn), uint64(len(s.Nodes)))
	for _, d := range s.Nodes {
		dst = wire.AppendInt(wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, d.Node), d.Number), d.Got), d.Held), d.EndMillis)
	}
	return dst
}

func (s *Share) read(r *wire.Reader) {
	s.Budget, s.Of, s.Meter = r.Str(), r.Str(), Meter(r.U8())
	s.Window, s.Drawn = r.Int(), r.Uint()
	for range r.Count(minNodeDrawBytes) {
		s.Nodes = append(s.Nodes, NodeDraw{r.Uint(), r.Uint(), r.Uint(), r.Uint(), r.Int()})
	}
}

const (
	minuteMillis = 60_000
	nano         = 1_000_000_000 // MeterNano units per currency unit
	foreverSpan  = 1 << 62       // window length of a meter that never resets
)

// Meter is a quantity that a budget limits. The values are part of the encoding.
type Meter uint8

// The meters of [Budget.Limits].
const (
	MeterCalls  Meter = iota + 1 // calls per minute
	MeterTokens                  // tokens per day
	MeterNano                    // cost per day, in billionths of a currency unit
	MeterOpen                    // concurrent calls
	meterEnd
)

// The meters of [BudgetExtension.Limits], since Format3.
const (
	MeterMonthTokens Meter = meterEnd + iota // tokens per calendar month
	MeterMonthNano                           // cost per calendar month
	MeterTaskTokens                          // tokens per task, with its descendants
	MeterTaskNano                            // cost per task, with its descendants

	LastMeter = MeterTaskNano
)

// NumMeters is the length of [Budget.Limits]; index 0 is unused.
const NumMeters = int(meterEnd)

func (m Meter) String() string {
	return enum.Name([]string{"", "calls a minute", "tokens a day", "money a day", "calls at a time", "tokens a month", "money a month", "tokens a task", "money a task"}, uint8(m))
}

// Money reports whether the meter counts billionths of a currency unit.
func (m Meter) Money() bool { return m == MeterNano || m == MeterMonthNano || m == MeterTaskNano }

// Tokens reports whether the meter counts model tokens.
func (m Meter) Tokens() bool {
	return m == MeterTokens || m == MeterMonthTokens || m == MeterTaskTokens
}

// PerTask reports whether the meter counts the usage of a task and its descendants.
func (m Meter) PerTask() bool { return m == MeterTaskTokens || m == MeterTaskNano }

// Resets reports whether the meter starts again at the end of each window.
func (m Meter) Resets() bool { return m.Period() != foreverSpan }

func (m Meter) monthly() bool { return m == MeterMonthTokens || m == MeterMonthNano }

// Amount formats n with the meter's unit. For money, n is in billionths.
func (m Meter) Amount(n uint64) string {
	if m.Money() {
		return moneyText(n) + " " + m.String()
	}
	return fmt.Sprint(n) + " " + m.String()
}

func moneyText(n uint64) string {
	return strings.TrimRight(strings.TrimRight(fmt.Sprintf("%d.%09d", n/nano, n%nano), "0"), ".")
}

// Window returns the number of the minute, day or month (UTC) that contains a ledger time. It is
// always 0 for a meter that never resets.
func (m Meter) Window(millis int64) int64 {
	if !m.monthly() {
		return millis / m.Period()
	}
	month := millis / dayMillis * 4800 / 146097 // 400 years have 4,800 months and 146,097 days
	for monthStart(month) > millis {
		month--
	}
	for monthStart(month+1) <= millis {
		month++
	}
	return month
}

// End returns the ledger time at which a window ends.
func (m Meter) End(window int64) int64 {
	if m.monthly() {
		return monthStart(window + 1)
	}
	return (window + 1) * m.Period()
}

// monthStart returns the start of a month, counted from January 1970, in Unix milliseconds.
func monthStart(month int64) int64 {
	month += 1970*12 - 2 // years start in March, so that a leap day is the last day
	year, inYear := month/12, month%12
	const daysTo1970 = 719468
	return (year*365 + year/4 - year/100 + year/400 + (153*inYear+2)/5 - daysTo1970) * dayMillis
}

// Period returns the window length in milliseconds. For a month, it is the longest length.
func (m Meter) Period() int64 {
	switch {
	case m == MeterCalls:
		return minuteMillis
	case m == MeterOpen || m.PerTask():
		return foreverSpan
	case m.monthly():
		return 31 * dayMillis
	}
	return dayMillis
}
