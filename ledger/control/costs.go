package control

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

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
// The key ends with the number of the fleet's earlier purges, unless that is 0; see [PurgedFleet].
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
	if tier == tierTasks {
		b = append(b, k.Task[:]...)
	}
	b = wire.AppendString(wire.AppendString(wire.AppendString(b, k.Fleet), k.Credential), k.Model)
	if tier >= tierAgents {
		b = wire.AppendString(b, k.Agent)
	}
	if k.purges > 0 {
		b = wire.AppendUint(b, uint64(k.purges))
	}
	return b
}

// readCostRow decodes a row. The result ancestors aliases value.
func readCostRow(key, value []byte) (row CostRow, ancestors []byte, err error) {
	r := wire.NewReader(key)
	var head [6]byte
	r.Fixed(head[:])
	tier := costTier(head[1])
	if row.Day = binary.BigEndian.Uint32(head[2:]); tier == tierTasks {
		r.Fixed(row.Task[:])
	}
	row.Fleet, row.Credential, row.Model = r.Text(), r.Text(), r.Text()
	if tier >= tierAgents {
		row.Agent = r.Text()
	}
	if len(r.Rest()) > 0 {
		row.purges = r.Uint32()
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
	return dst
}

func (x *costIndex) read(r *wire.Reader) {
	x.hash, x.since[tierAgents], x.since[tierTasks] = r.Uint(), r.Uint32(), r.Uint32()
	for range r.Count(3) {
		x.days = append(x.days, costDay{r.Uint32(), [numCostTiers]uint32{tierAgents: r.Uint32(), tierTasks: r.Uint32()}})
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
		Model: wire.Cut(x.Model, wire.MaxNameBytes), Agent: wire.Cut(x.Agent, wire.MaxNameBytes)}
	return CostRow{CostKey: k, purges: c.PurgedFleet(x.Fleet).purgesBefore(x.Millis)}
}

// replaceCost subtracts one usage from a row in each tier, and adds another.
func (c *Control) replaceCost(k CostRow, lineage string, removed, added CostUsage) {
	s := &c.costs
	if s.next == nil {
		s.next = new(c.costIndexNow())
		s.next.days = slices.Clone(s.next.days)
	}
	for tier := tierTotals; tier < numCostTiers && k.Day >= s.next.since[tier]; tier++ {
		key, sum, ancestors := k.rowKey(tier), CostUsage{}, ""
		if tier == tierTasks {
			ancestors = lineage
		}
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

// CostDimensions is a set of the fields of a [CostKey].
type CostDimensions uint8

// The dimensions by which costs can be grouped.
const (
	CostByDay CostDimensions = 1 << iota
	CostByTask
	CostByFleet
	CostByCredential
	CostByModel
	CostByAgent
)

// CostKey identifies a group of calls. Fields that a query does not group by are zero.
type CostKey struct {
	Day                             uint32 // days since 1970, UTC
	Task                            shard.TaskID
	Fleet, Credential, Model, Agent string
	// Remainder marks the calls whose task or agent is no longer stored, although the query groups by it.
	Remainder bool
}

// compare orders groups for paging: newest day first, and then in the order of the task rows.
func (k *CostKey) compare(o *CostKey) int {
	if c := cmp.Or(cmp.Compare(o.Day, k.Day), k.Task.Compare(o.Task)); c != 0 {
		return c
	}
	c := cmp.Or(strings.Compare(k.Fleet, o.Fleet), strings.Compare(k.Credential, o.Credential), strings.Compare(k.Model, o.Model), strings.Compare(k.Agent, o.Agent))
	switch {
	case c != 0 || k.Remainder == o.Remainder:
		return c
	case k.Remainder:
		return 1
	}
	return -1
}

func (k *CostKey) project(by CostDimensions) CostKey {
	return CostKey{Day: keepIf(by&CostByDay, k.Day), Task: keepIf(by&CostByTask, k.Task), Fleet: keepIf(by&CostByFleet, k.Fleet),
		Credential: keepIf(by&CostByCredential, k.Credential), Model: keepIf(by&CostByModel, k.Model), Agent: keepIf(by&CostByAgent, k.Agent), Remainder: k.Remainder}
}

func keepIf[T any](set CostDimensions, v T) (kept T) {
	if set != 0 {
		return v
	}
	return kept
}

// CostRow is the usage of one group of calls.
type CostRow struct {
	CostKey
	CostUsage

	purges uint32 // of the fleet's name, before the calls began; zero in a group
}

// CostQuery selects and groups calls. Zero fields match all.
type CostQuery struct {
	By                              CostDimensions
	FromDay, BeforeDay              uint32
	Fleet, Credential, Model, Agent string
	Task                            shard.TaskID
	Descendants                     bool     // with Task: also match its descendants
	Hidden                          []string // fleets to omit
	OmitPurged                      bool     // omit the calls of purged fleets
	DefaultFleet                    string   // the fleet of calls that were recorded without one
	RawFleet                        bool     // DefaultFleet applies only to the filters, not to the groups

	// DeploymentOf, if set, returns an agent's deployment, or else its ID. Agent then matches either name.
	DeploymentOf func(agent string) string
	ByDeployment bool // CostByAgent groups by DeploymentOf
}

// filterTier returns the coarsest tier that can evaluate the filters.
func (q *CostQuery) filterTier() costTier {
	switch {
	case !q.Task.IsZero():
		return tierTasks
	case q.Agent != "":
		return tierAgents
	}
	return tierTotals
}

// tier returns the coarsest tier that can also form the groups.
func (q *CostQuery) tier() costTier {
	switch {
	case q.By&CostByTask != 0:
		return tierTasks
	case q.By&CostByAgent != 0:
		return max(tierAgents, q.filterTier())
	}
	return q.filterTier()
}

func (q *CostQuery) matches(k *CostKey, ancestors []byte) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	if k.Day < q.FromDay || k.Day >= q.BeforeDay || !is(q.Fleet, k.Fleet) || !is(q.Credential, k.Credential) || !is(q.Model, k.Model) || !is(q.Agent, k.Agent) ||
		slices.Contains(q.Hidden, k.Fleet) {
		return false
	}
	if q.Task.IsZero() || q.Task == k.Task {
		return true
	}
	for ; q.Descendants && len(ancestors) >= len(q.Task); ancestors = ancestors[len(q.Task):] {
		if bytes.HasPrefix(ancestors, q.Task[:]) {
			return true
		}
	}
	return false
}

// CostView reads costs without the lock of its [Control]. It includes at least the calls that were recorded when it was created.
// Its results are valid only if [Control.CostDetailSince] has not changed by the time that they are returned.
// It is not safe for concurrent use.
type CostView struct {
	cold     shard.Cold
	index    costIndex
	released []*Spend
	purged   []*PurgedFleet    // sorted by name
	recent   map[string][]byte // overrides cold
	keys     []string          // of recent, sorted; built on first use
}

// Costs returns a view of the recorded costs.
func (c *Control) Costs() *CostView {
	v := &CostView{cold: c.cold, index: c.costIndexNow(), released: slices.Clone(c.spends.rows), recent: make(map[string][]byte, len(c.costs.frozen)+len(c.costs.open))}
	v.purged = slices.Clone(c.purgedFleets.rows)
	maps.Copy(v.recent, c.costs.frozen)
	maps.Copy(v.recent, c.costs.open)
	return v
}

// CostDetailSince returns the first days from which costs are stored by agent and by task, or 0 if none have expired.
func (c *Control) CostDetailSince() (agents, tasks uint32) {
	since := c.costIndexNow().since
	return since[tierAgents], since[tierTasks]
}

// Total returns the usage of all matching calls.
func (v *CostView) Total(q CostQuery) (CostUsage, error) {
	q.By = 0
	rows, _, err := v.Page(q, nil, 1)
	if len(rows) == 0 {
		return CostUsage{}, err
	}
	return rows[0].CostUsage, err
}

// topBatch is the number of groups that [CostView.Top] holds at a time.
const topBatch = 1 << 15

// Top returns the limit most expensive groups, in descending order.
func (v *CostView) Top(q CostQuery, limit int) (top []CostRow, err error) {
	for after := (*CostKey)(nil); ; {
		rows, more, err := v.Page(q, after, topBatch)
		if err != nil {
			return nil, err
		}
		top = append(top, rows...)
		slices.SortStableFunc(top, func(a, b CostRow) int {
			if c := cmp.Or(cmp.Compare(b.Nano, a.Nano), cmp.Compare(b.In+b.Out, a.In+a.Out)); c != 0 {
				return c
			}
			return a.compare(&b.CostKey)
		})
		if top = top[:min(len(top), limit)]; !more {
			return top, nil
		}
		after = &rows[len(rows)-1].CostKey
	}
}

// Page returns the first limit groups that follow after, which may be nil. Groups are ordered by their keys, newest day
// first, so new calls cannot move a group to another page. Memory use is proportional to limit.
func (v *CostView) Page(q CostQuery, after *CostKey, limit int) (rows []CostRow, more bool, err error) {
	q.BeforeDay = cmp.Or(q.BeforeDay, math.MaxUint32)
	p := &costPage{q: &q, after: after, limit: limit, groups: map[CostKey]*CostRow{}}
	if q.OmitPurged {
		p.omitted = v.purged
	}
	for _, s := range v.released {
		p.add(&CostRow{CostKey: CostKey{Day: s.Day, Task: s.Task, Fleet: s.Fleet, Credential: s.Credential, Agent: s.Agent},
			CostUsage: CostUsage{Calls: s.Calls, In: s.In, Out: s.Out, Nano: s.Nano}}, nil)
	}
	need, totalsBefore := q.tier(), q.BeforeDay
	if need > tierTotals {
		totalsBefore = min(totalsBefore, v.index.since[tierAgents])
		for _, d := range slices.Backward(v.index.days) {
			tier := need
			if d.day < v.index.since[tier] {
				tier = tierAgents
			}
			if tier >= q.filterTier() && p.wantsDay(d.day) {
				err = cmp.Or(err, v.readDay(p, tier, d.day))
			}
		}
	}
	if q.filterTier() == tierTotals && q.FromDay < totalsBefore {
		err = cmp.Or(err, v.read(p, tierTotals, costDayKey(tierTotals, q.FromDay), costDayKey(tierTotals, totalsBefore)))
	}
	if err != nil {
		return nil, false, err
	}
	for _, g := range p.trim() {
		rows = append(rows, *g)
	}
	return rows, p.last != nil, nil
}

// readDay reads the rows of a day that can belong to the page.
func (v *CostView) readDay(p *costPage, tier costTier, day uint32) error {
	from, to := costDayKey(tier, day), costDayKey(tier, day+1)
	switch q := p.q; {
	case tier != tierTasks:
	case !q.Task.IsZero() && !q.Descendants:
		from = append(from, q.Task[:]...)
		to = append(wire.Clone(from), 0xff, 0xff, 0xff) // above the length of any fleet name
	case p.after != nil && p.inTaskOrder(day, p.after):
		from = append(from, p.after.Task[:]...)
	}
	return v.read(p, tier, from, to)
}

// read adds the rows in a key range to the page, and stops once the rest cannot belong to it.
func (v *CostView) read(p *costPage, tier costTier, from, to []byte) (bad error) {
	remainder := tier < p.q.tier()
	err := v.scan(from, to, func(key, value []byte) bool {
		row, ancestors, err := readCostRow(key, value)
		if bad = err; err != nil || tier == tierTasks && p.last != nil && p.inTaskOrder(row.Day, p.last) && row.Task.Compare(p.last.Task) > 0 {
			return false
		}
		row.Remainder = remainder
		p.add(&row, ancestors)
		return true
	})
	return cmp.Or(err, bad)
}

// scan is [shard.Cold].Scan on the checkpoint with the recent rows merged in.
func (v *CostView) scan(from, to []byte, fn func(key, value []byte) bool) (err error) {
	if len(v.keys) < len(v.recent) {
		v.keys = slices.Sorted(maps.Keys(v.recent))
	}
	i, _ := slices.BinarySearch(v.keys, string(from))
	going := true
	recentBefore := func(end []byte) {
		for ; going && i < len(v.keys) && v.keys[i] < string(end); i++ {
			going = fn([]byte(v.keys[i]), v.recent[v.keys[i]])
		}
	}
	if v.cold != nil {
		err = v.cold.Scan(from, to, func(key, value []byte) bool {
			if recentBefore(key); going && (i == len(v.keys) || v.keys[i] != string(key)) {
				going = fn(key, value)
			}
			return going
		})
	}
	recentBefore(to)
	return err
}

// costPage sums rows, which may arrive in any order, into the first groups after a cursor.
type costPage struct {
	q      *CostQuery
	after  *CostKey
	limit  int
	groups map[CostKey]*CostRow
	last   *CostKey // set once there are more than limit groups; later groups are not on the page

	omitted []*PurgedFleet // sorted by name
}

// omits reports whether a row belongs to a purged fleet that the query omits.
func (p *costPage) omits(row *CostRow) bool {
	i, found := slices.BinarySearchFunc(p.omitted, row.Fleet, func(x *PurgedFleet, name string) int { return strings.Compare(x.Fleet, name) })
	return found && p.omitted[i].ownsCost(row)
}

func (p *costPage) wantsDay(day uint32) bool {
	if day < p.q.FromDay || day >= p.q.BeforeDay {
		return false
	}
	return p.q.By&CostByDay == 0 || (p.after == nil || day <= p.after.Day) && (p.last == nil || day >= p.last.Day)
}

// inTaskOrder reports whether the task alone decides on which side of k a day's rows are.
func (p *costPage) inTaskOrder(day uint32, k *CostKey) bool {
	return p.q.By&CostByTask != 0 && (p.q.By&CostByDay == 0 || day == k.Day)
}

func (p *costPage) add(row *CostRow, ancestors []byte) {
	recorded, agent := row.Fleet, row.Agent
	if p.q.DeploymentOf != nil && IsDeployment(p.q.Agent) {
		row.Agent = p.q.DeploymentOf(agent)
	}
	if row.Fleet = cmp.Or(recorded, p.q.DefaultFleet); row.Calls == 0 || !p.q.matches(&row.CostKey, ancestors) { // an adjustment can empty a row
		return
	}
	if p.omits(row) {
		return
	}
	if p.q.RawFleet {
		row.Fleet = recorded
	}
	row.Agent = agent
	if p.q.ByDeployment && p.q.By&CostByAgent != 0 {
		row.Agent = p.q.DeploymentOf(agent)
	}
	k := row.project(p.q.By)
	if p.after != nil && k.compare(p.after) <= 0 || p.last != nil && k.compare(p.last) > 0 {
		return
	}
	if g := p.groups[k]; g != nil {
		g.add(row.CostUsage)
	} else if p.groups[k] = (&CostRow{CostKey: k, CostUsage: row.CostUsage}); len(p.groups) > 2*p.limit {
		p.trim()
	}
}

// trim discards the groups beyond the limit and returns the others in order.
func (p *costPage) trim() []*CostRow {
	all := slices.SortedFunc(maps.Values(p.groups), func(a, b *CostRow) int { return a.compare(&b.CostKey) })
	if len(all) <= p.limit {
		return all
	}
	for _, g := range all[p.limit:] {
		delete(p.groups, g.CostKey)
	}
	p.last = &all[p.limit-1].CostKey
	return all[:p.limit]
}
