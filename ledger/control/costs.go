package control

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Since format 3, the cost of each call is added to three rows, one per tier of detail. The rows are
// too many for memory, so they live in the checkpoint, and only the changed ones are held until it has them.
//
//	'$' 0, day u32 BE, fleet, credential, model               usage
//	'$' 1, day u32 BE, fleet, credential, model, agent        usage
//	'$' 2, day u32 BE, task, fleet, credential, model, agent  usage, ancestors
//	'#'                                                       costIndex
//
// The key ends with the number of the fleet's earlier purges, unless that is 0; see [PurgedFleet]. A call with a
// customer has other keys, and a fourth row; see cost_customers.go.
//
// Each tier is complete by itself. Detail expires by whole days: queries then read those days from the
// next coarser tier, so no total changes. Tier 0 never expires.
const (
	rowCost      = '$'
	rowCostIndex = '#'
)

type costTier uint8

const (
	tierTotals costTier = iota
	tierAgents
	tierTasks
	tierCustomers // since Format9; only the calls that have a customer
	numCostTiers
)

// Retention of cost detail. The oldest day expires when a tier exceeds its age or its number of rows.
const (
	CostAgentDays = 400
	CostTaskDays  = 92
	MaxCostRows   = 1 << 22 // for agents, and for tasks
)

// MaxAncestors limits the task IDs in [Call].Ancestors.
const MaxAncestors = 32

// minCostSweep is the number of expired rows that a checkpoint deletes, plus one for each row that it writes.
const minCostSweep = 1 << 12

// CostUsage is the sum of the usage of some calls. Sums saturate instead of overflowing.
type CostUsage struct {
	Calls   uint64
	In, Out uint64 // tokens
	Nano    uint64 // cost, in billionths of a currency unit

	// These are parts of Calls and Nano. A call can be both estimated and unpriced.
	EstimatedCalls, EstimatedNano uint64
	UnpricedCalls, UnpricedNano   uint64
}

func (u *CostUsage) fields() [8]*uint64 {
	return [...]*uint64{&u.Calls, &u.In, &u.Out, &u.Nano, &u.EstimatedCalls, &u.EstimatedNano, &u.UnpricedCalls, &u.UnpricedNano}
}

func (u *CostUsage) add(other CostUsage) {
	more := other.fields()
	for i, p := range u.fields() {
		*p += min(*more[i], math.MaxUint64-*p)
	}
}

func (u *CostUsage) subtract(other CostUsage) {
	less := other.fields()
	for i, p := range u.fields() {
		*p -= min(*less[i], *p)
	}
}

func (u *CostUsage) append(dst []byte) []byte {
	for _, p := range u.fields() {
		dst = wire.AppendUint(dst, *p)
	}
	return dst
}

func (u *CostUsage) read(r *wire.Reader) {
	for _, p := range u.fields() {
		*p = r.Uint()
	}
}

func (x *Call) costUsage() CostUsage {
	u := CostUsage{Calls: 1, In: x.In, Out: x.Out, Nano: x.Nano}
	if x.Estimated {
		u.EstimatedCalls, u.EstimatedNano = 1, x.Nano
	}
	if x.Unpriced {
		u.UnpricedCalls, u.UnpricedNano = 1, x.Nano
	}
	return u
}

// costDayKey returns the prefix of a day's rows in a tier.
func costDayKey(tier costTier, day uint32) []byte {
	return binary.BigEndian.AppendUint32(append(make([]byte, 0, 128), rowCost, byte(tier)), day)
}

func (k *CostRow) rowKey(tier costTier) []byte {
	b := costDayKey(tier, k.Day)
	switch tier {
	case tierTasks:
		b = append(b, k.Task[:]...)
	case tierCustomers:
		b = wire.AppendString(b, k.Customer)
	}
	b = k.appendModel(b)
	if tier.hasAgent() {
		b = wire.AppendString(b, k.Agent)
	}
	if k.purges > 0 || k.hasCustomer {
		b = wire.AppendUint(b, uint64(k.purges))
	}
	switch {
	case k.hasCustomer && tier == tierTasks:
		b = wire.AppendString(b, k.Customer)
	case k.hasCustomer:
		b = wire.AppendString(b, "")
	}
	return b
}

// appendModel appends the part of the key that every tier has.
func (k *CostRow) appendModel(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(wire.AppendString(dst, k.Fleet), k.Credential), k.Model)
}

func (t costTier) hasAgent() bool { return t == tierAgents || t == tierTasks }

// readCostRow decodes a row. The result ancestors aliases value.
func readCostRow(key, value []byte) (row CostRow, ancestors []byte, err error) {
	r := wire.NewReader(key)
	var head [6]byte
	r.Fixed(head[:])
	tier := costTier(head[1])
	row.Day = binary.BigEndian.Uint32(head[2:])
	switch tier {
	case tierTasks:
		r.Fixed(row.Task[:])
	case tierCustomers:
		row.Customer = r.Text()
	}
	row.Fleet, row.Credential, row.Model = r.Text(), r.Text(), r.Text()
	if tier.hasAgent() {
		row.Agent = r.Text()
	}
	if len(r.Rest()) > 0 {
		row.purges = r.Uint32()
	}
	if len(r.Rest()) > 0 {
		row.hasCustomer = true
		row.Customer = cmp.Or(r.Text(), row.Customer)
	}
	if err = r.End(); err == nil {
		r = wire.NewReader(value)
		row.CostUsage.read(&r)
		ancestors, err = r.View(), r.End()
	}
	if err != nil {
		return row, nil, fmt.Errorf("ledger: cost row %q: %w", key, err)
	}
	return row, ancestors, nil
}

// costIndex describes the cost rows. It is an ordinary row in memory, so digests cover it.
type costIndex struct {
	hash  uint64               // of every write to a cost row
	since [numCostTiers]uint32 // the first day that has not expired
	days  []costDay            // ascending; the days whose agent rows have not expired

	customerDays []costDay // ascending; the days that have unexpired customer rows
}

type costDay struct {
	day  uint32
	rows [numCostTiers]uint32
}

func (*costIndex) key() string { return "" }

func (x *costIndex) append(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, x.hash), uint64(x.since[tierAgents])), uint64(x.since[tierTasks]))
	dst = wire.AppendUint(dst, uint64(len(x.days)))
	for _, d := range x.days {
		dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, uint64(d.day)), uint64(d.rows[tierAgents])), uint64(d.rows[tierTasks]))
	}
	return x.appendCustomers(dst)
}

func (x *costIndex) read(r *wire.Reader) {
	x.hash, x.since[tierAgents], x.since[tierTasks] = r.Uint(), r.Uint32(), r.Uint32()
	for range r.Count(3) {
		x.days = append(x.days, costDay{r.Uint32(), [numCostTiers]uint32{tierAgents: r.Uint32(), tierTasks: r.Uint32()}})
	}
	x.readCustomers(r)
}

// daysOf returns the list that counts a tier's rows.
func (x *costIndex) daysOf(tier costTier) *[]costDay {
	if tier == tierCustomers {
		return &x.customerDays
	}
	return &x.days
}

// count notes a new row.
func (x *costIndex) count(tier costTier, day uint32) {
	days := x.daysOf(tier)
	i := len(*days)
	for i > 0 && (*days)[i-1].day > day {
		i--
	}
	if i == 0 || (*days)[i-1].day < day {
		*days = slices.Insert(*days, i, costDay{day: day})
		i++
	}
	(*days)[i-1].rows[tier]++
}

// expire advances the first day of each tier past the days that exceed its retention.
func (x *costIndex) expire(today uint32, maxRows, maxCustomerRows uint64) {
	x.expireTier(tierAgents, today, CostAgentDays, maxRows)
	x.expireTier(tierTasks, today, CostTaskDays, maxRows)
	x.expireTier(tierCustomers, today, CostCustomerDays, maxCustomerRows)
	x.since[tierTasks] = max(x.since[tierTasks], x.since[tierAgents], x.since[tierCustomers])
	x.days = slices.DeleteFunc(x.days, func(d costDay) bool { return d.day < x.since[tierAgents] })
	x.customerDays = slices.DeleteFunc(x.customerDays, func(d costDay) bool { return d.day < x.since[tierCustomers] })
}

func (x *costIndex) expireTier(tier costTier, today, keepDays uint32, maxRows uint64) {
	var rows uint64
	for _, d := range slices.Backward(*x.daysOf(tier)) {
		rows += uint64(d.rows[tier])
		if d.day >= x.since[tier] && (d.day+keepDays <= today || rows > maxRows) {
			x.since[tier] = d.day + 1
		}
	}
}

// costStore holds the cost rows that the checkpoint may not have yet. Values are never modified.
type costStore struct {
	open   map[string][]byte // changed since the last Freeze
	frozen map[string][]byte // changed before it, until Thaw
	next   *costIndex        // the index as changed by the current command; nil if it is unchanged

	maxRows         uint64               // MaxCostRows, except in tests
	maxCustomerRows uint64               // MaxCustomerCostRows, except in tests
	swept           [numCostTiers][]byte // local hint: no expired row sorts before this key
}

// costIndexNow returns the stored index. Callers must not modify its days.
func (c *Control) costIndexNow() costIndex {
	x, _ := c.costIndex.value("")
	return x
}

// changeCost adds a call to its row in each tier, or subtracts it.
func (c *Control) changeCost(x *Call, refund bool) {
	if refund {
		c.replaceCost(c.costKeyOf(x), x.lineage(), x.costUsage(), CostUsage{})
	} else {
		c.replaceCost(c.costKeyOf(x), x.lineage(), CostUsage{}, x.costUsage())
	}
}

// costKeyOf returns a call's row, without usage. The call belongs to the day on which it began, as on a provider's bill.
func (c *Control) costKeyOf(x *Call) CostRow {
	began := c.now
	if x.Millis > 0 {
		began = min(began, x.Millis)
	}
	k := CostKey{Day: uint32(began / dayMillis), Task: x.Task, Fleet: wire.Cut(x.Fleet, wire.MaxNameBytes), Credential: wire.Cut(x.Credential, wire.MaxNameBytes),
		Model: wire.Cut(x.Model, wire.MaxNameBytes), Agent: wire.Cut(x.Agent, wire.MaxNameBytes), Customer: wire.Cut(x.Customer, shard.MaxCustomerBytes)}
	return CostRow{CostKey: k, purges: c.PurgedFleet(x.Fleet).purgesBefore(x.Millis), hasCustomer: k.Customer != ""}
}

// replaceCost subtracts one usage from a row in each tier, and adds another.
func (c *Control) replaceCost(k CostRow, lineage string, removed, added CostUsage) {
	c.replaceInTier(tierTotals, &k, "", removed, added)
	c.replaceInTier(tierAgents, &k, "", removed, added)
	c.replaceInTier(tierTasks, &k, lineage, removed, added)
	if k.Customer != "" {
		c.replaceInTier(tierCustomers, &k, "", removed, added)
	}
}

// replaceInTier is replaceCost for one tier. It returns the row's new usage, or zero if the day has expired there.
func (c *Control) replaceInTier(tier costTier, k *CostRow, ancestors string, removed, added CostUsage) (sum CostUsage) {
	s := &c.costs
	if s.next == nil {
		s.next = new(c.costIndexNow())
		s.next.days = slices.Clone(s.next.days)
		s.next.customerDays = slices.Clone(s.next.customerDays)
	}
	if k.Day < s.next.since[tier] {
		return sum
	}
	key := k.rowKey(tier)
	if old, found := c.storedCost(key); found {
		r := wire.NewReader(old)
		sum.read(&r)
		if known := r.View(); len(known) > len(ancestors) { // retention may have deleted an ancestor since
			ancestors = string(known)
		}
		if err := r.End(); err != nil {
			panic(fmt.Sprintf("ledger: cost row %q: %v", key, err))
		}
	} else if tier > tierTotals {
		s.next.count(tier, k.Day)
	}
	sum.subtract(removed)
	sum.add(added)
	value := wire.AppendString(sum.append(make([]byte, 0, 24+len(ancestors))), ancestors)
	if s.open == nil {
		s.open = map[string][]byte{}
	}
	s.open[string(key)] = value
	s.next.hash = wire.HashBytes(wire.HashBytes(s.next.hash, key), value)
	return sum
}

// lineage returns the IDs of the task's known ancestors.
func (x *Call) lineage() string {
	if x.Ancestors == "" && !x.Root.IsZero() {
		return string(x.Root[:])
	}
	return x.Ancestors[:min(len(x.Ancestors), MaxAncestors*len(x.Root))]
}

func (c *Control) storedCost(key []byte) (value []byte, found bool) {
	if value, found = c.costs.open[string(key)]; found {
		return value, true
	}
	if value, found = c.costs.frozen[string(key)]; found || c.cold == nil {
		return value, found
	}
	value, found, err := c.cold.Get(key)
	if err != nil {
		panic(fmt.Sprintf("ledger: control shard: checkpoint: %v", err))
	}
	return value, found
}

// commitCosts stores the index after a command that has added costs.
func (c *Control) commitCosts() {
	if x := c.costs.next; x != nil {
		x.expire(uint32(c.now/dayMillis), c.costs.maxRows, c.costs.maxCustomerRows)
		c.costIndex.put(x)
		c.costs.next = nil
	}
}

// UnwrittenCostRows returns the number of cost rows that have changed since the last Freeze.
func (c *Control) UnwrittenCostRows() int { return len(c.costs.open) }

// freezeCosts adds the changed cost rows to a checkpoint, and deletes some expired ones. Nothing reads an
// expired row, so replicas may delete it at different times.
func (c *Control) freezeCosts(puts []shard.KV, deletes [][]byte) ([]shard.KV, [][]byte) {
	s, since := &c.costs, c.costIndexNow().since
	limit := len(deletes) + minCostSweep + len(s.open)
	for _, key := range slices.Sorted(maps.Keys(s.open)) {
		if b := []byte(key); binary.BigEndian.Uint32(b[2:]) >= since[b[1]] {
			puts = append(puts, shard.KV{b, s.open[key]})
		}
	}
	if s.frozen == nil {
		s.frozen = s.open
	} else {
		maps.Copy(s.frozen, s.open)
	}
	s.open = nil
	for tier := tierAgents; tier < numCostTiers; tier++ {
		if since[tier] == 0 || c.cold == nil {
			continue
		}
		if s.swept[tier] == nil {
			s.swept[tier] = costDayKey(tier, 0)
		}
		from, to := s.swept[tier], costDayKey(tier, since[tier])
		if slices.Compare(from, to) >= 0 {
			continue
		}
		next := to
		err := c.cold.Scan(from, to, func(key, _ []byte) bool {
			if len(deletes) >= limit {
				next = wire.Clone(key)
				return false
			}
			deletes = append(deletes, wire.Clone(key))
			return true
		})
		if err == nil { // otherwise the next checkpoint tries again
			s.swept[tier] = next
		}
	}
	return puts, deletes
}
