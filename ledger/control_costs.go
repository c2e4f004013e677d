package ledger

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
)

// Since format 3, the cost of each call is added to three rows, one per tier of detail. The rows are
// too many for memory, so they live in the checkpoint, and only the changed ones are held until it has them.
//
//	'$' 0, day u32 BE, fleet, credential, model               usage
//	'$' 1, day u32 BE, fleet, credential, model, agent        usage
//	'$' 2, day u32 BE, task, fleet, credential, model, agent  usage, ancestors
//	'#'                                                       costIndex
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

func (u *CostUsage) append(dst []byte) []byte {
	for _, p := range u.fields() {
		dst = appendUint(dst, *p)
	}
	return dst
}

func (u *CostUsage) read(r *reader) {
	for _, p := range u.fields() {
		*p = r.uint()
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

func (k *CostKey) rowKey(tier costTier) []byte {
	b := costDayKey(tier, k.Day)
	if tier == tierTasks {
		b = append(b, k.Task[:]...)
	}
	b = appendString(appendString(appendString(b, k.Fleet), k.Credential), k.Model)
	if tier >= tierAgents {
		b = appendString(b, k.Agent)
	}
	return b
}

// readCostRow decodes a row. The result ancestors aliases value.
func readCostRow(key, value []byte) (row CostRow, ancestors []byte, err error) {
	r := newReader(key)
	var head [6]byte
	r.fixed(head[:])
	tier := costTier(head[1])
	if row.Day = binary.BigEndian.Uint32(head[2:]); tier == tierTasks {
		r.fixed(row.Task[:])
	}
	row.Fleet, row.Credential, row.Model = r.text(), r.text(), r.text()
	if tier >= tierAgents {
		row.Agent = r.text()
	}
	if err = r.end(); err == nil {
		r = newReader(value)
		row.CostUsage.read(&r)
		ancestors, err = r.view(), r.end()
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
}

type costDay struct {
	day  uint32
	rows [numCostTiers]uint32
}

func (*costIndex) key() string { return "" }

func (x *costIndex) append(dst []byte) []byte {
	dst = appendUint(appendUint(appendUint(dst, x.hash), uint64(x.since[tierAgents])), uint64(x.since[tierTasks]))
	dst = appendUint(dst, uint64(len(x.days)))
	for _, d := range x.days {
		dst = appendUint(appendUint(appendUint(dst, uint64(d.day)), uint64(d.rows[tierAgents])), uint64(d.rows[tierTasks]))
	}
	return dst
}

func (x *costIndex) read(r *reader) {
	x.hash, x.since[tierAgents], x.since[tierTasks] = r.uint(), r.uint32(), r.uint32()
	for range r.count(3) {
		x.days = append(x.days, costDay{r.uint32(), [numCostTiers]uint32{tierAgents: r.uint32(), tierTasks: r.uint32()}})
	}
}

// count notes a new row.
func (x *costIndex) count(tier costTier, day uint32) {
	i := len(x.days)
	for i > 0 && x.days[i-1].day > day {
		i--
	}
	if i == 0 || x.days[i-1].day < day {
		x.days = slices.Insert(x.days, i, costDay{day: day})
		i++
	}
	x.days[i-1].rows[tier]++
}

// expire advances the first day of each tier past the days that exceed its retention.
func (x *costIndex) expire(today uint32, maxRows uint64) {
	for tier, keep := range [numCostTiers]uint32{tierAgents: CostAgentDays, tierTasks: CostTaskDays} {
		var rows uint64
		for _, d := range slices.Backward(x.days) {
			if rows += uint64(d.rows[tier]); keep > 0 && d.day >= x.since[tier] && (d.day+keep <= today || rows > maxRows) {
				x.since[tier] = d.day + 1
			}
		}
	}
	x.since[tierTasks] = max(x.since[tierTasks], x.since[tierAgents])
	x.days = slices.DeleteFunc(x.days, func(d costDay) bool { return d.day < x.since[tierAgents] })
}

// costStore holds the cost rows that the checkpoint may not have yet. Values are never modified.
type costStore struct {
	open   map[string][]byte // changed since the last Freeze
	frozen map[string][]byte // changed before it, until Thaw
	next   *costIndex        // the index as changed by the current command; nil if it is unchanged

	maxRows uint64               // MaxCostRows, except in tests
	swept   [numCostTiers][]byte // local hint: no expired row sorts before this key
}

// costIndexNow returns the stored index. Callers must not modify its days.
func (c *Control) costIndexNow() costIndex {
	x, _ := c.costIndex.value("")
	return x
}

// addCost adds a call to its row in each tier. The call belongs to the day on which it began, as on a provider's bill.
func (c *Control) addCost(x *Call) {
	s := &c.costs
	if s.next == nil {
		s.next = new(c.costIndexNow())
		s.next.days = slices.Clone(s.next.days)
	}
	began := c.now
	if x.Millis > 0 {
		began = min(began, x.Millis)
	}
	k := CostKey{Day: uint32(began / dayMillis), Task: x.Task, Fleet: cut(x.Fleet, maxNameBytes), Credential: cut(x.Credential, maxNameBytes),
		Model: cut(x.Model, maxNameBytes), Agent: cut(x.Agent, maxNameBytes)}
	for tier := tierTotals; tier < numCostTiers && k.Day >= s.next.since[tier]; tier++ {
		key, sum, ancestors := k.rowKey(tier), x.costUsage(), ""
		if tier == tierTasks {
			ancestors = x.lineage()
		}
		if old, found := c.storedCost(key); found {
			r := newReader(old)
			var before CostUsage
			before.read(&r)
			if known := r.view(); len(known) > len(ancestors) { // retention may have deleted an ancestor since
				ancestors = string(known)
			}
			if err := r.end(); err != nil {
				panic(fmt.Sprintf("ledger: cost row %q: %v", key, err))
			}
			sum.add(before)
		} else if tier > tierTotals {
			s.next.count(tier, k.Day)
		}
		value := appendString(sum.append(make([]byte, 0, 24+len(ancestors))), ancestors)
		if s.open == nil {
			s.open = map[string][]byte{}
		}
		s.open[string(key)] = value
		s.next.hash = hashBytes(hashBytes(s.next.hash, key), value)
	}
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
		x.expire(uint32(c.now/dayMillis), c.costs.maxRows)
		c.costIndex.put(x)
		c.costs.next = nil
	}
}

// UnwrittenCostRows returns the number of cost rows that have changed since the last Freeze.
func (c *Control) UnwrittenCostRows() int { return len(c.costs.open) }

// freezeCosts adds the changed cost rows to a checkpoint, and deletes some expired ones. Nothing reads an
// expired row, so replicas may delete it at different times.
func (c *Control) freezeCosts(puts []KV, deletes [][]byte) ([]KV, [][]byte) {
	s, since := &c.costs, c.costIndexNow().since
	limit := len(deletes) + minCostSweep + len(s.open)
	for _, key := range slices.Sorted(maps.Keys(s.open)) {
		if b := []byte(key); binary.BigEndian.Uint32(b[2:]) >= since[b[1]] {
			puts = append(puts, KV{b, s.open[key]})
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
				next = clone(key)
				return false
			}
			deletes = append(deletes, clone(key))
			return true
		})
		if err == nil { // otherwise the next checkpoint tries again
			s.swept[tier] = next
		}
	}
	return puts, deletes
}
