package control

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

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
	CostByCustomer
)

// CostKey identifies a group of calls. Fields that a query does not group by are zero.
type CostKey struct {
	Day                             uint32 // days since 1970, UTC
	Task                            shard.TaskID
	Fleet, Credential, Model, Agent string
	// Remainder marks the calls whose task, agent or customer is no longer stored, although the query groups by it.
	Remainder bool
	Customer  string // empty: none
}

// compare orders groups for paging: newest day first, and then in the order of the task rows and the customer rows.
func (k *CostKey) compare(o *CostKey) int {
	if c := cmp.Or(cmp.Compare(o.Day, k.Day), k.Task.Compare(o.Task), compareCustomers(k.Customer, o.Customer)); c != 0 {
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
		Credential: keepIf(by&CostByCredential, k.Credential), Model: keepIf(by&CostByModel, k.Model), Agent: keepIf(by&CostByAgent, k.Agent),
		Customer: keepIf(by&CostByCustomer, k.Customer), Remainder: k.Remainder}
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

	purges      uint32 // of the fleet's name, before the calls began; zero in a group
	hasCustomer bool   // the calls have customers, even if the row's tier does not name them; false in a group
}

// CostQuery selects and groups calls. Zero fields match all.
type CostQuery struct {
	By                              CostDimensions
	FromDay, BeforeDay              uint32
	Fleet, Credential, Model, Agent string
	Customer                        string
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

// filterTier returns the coarsest tier that can evaluate the filters, apart from Customer.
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

// lacksDetail reports whether a tier's row lacks a dimension by which the query groups.
func (q *CostQuery) lacksDetail(tier costTier, row *CostRow) bool {
	if tier == tierCustomers {
		return q.tier() > tierTotals
	}
	return tier < q.tier() || row.omitsCustomer() && q.By&CostByCustomer != 0
}

func (q *CostQuery) matches(k *CostKey, ancestors []byte) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	if k.Day < q.FromDay || k.Day >= q.BeforeDay || !is(q.Fleet, k.Fleet) || !is(q.Credential, k.Credential) || !is(q.Model, k.Model) || !is(q.Agent, k.Agent) ||
		slices.Contains(q.Hidden, k.Fleet) {
		return false
	}
	if !is(q.Customer, k.Customer) {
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
// Its results are valid only if [Control.CostDetailSince] and [Control.CostCustomersSince] have not changed by
// the time that they are returned.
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
	if q.Customer != "" || q.By&CostByCustomer != 0 {
		err = v.readWithCustomers(p)
	} else {
		err = v.readTiers(p)
	}
	if err != nil {
		return nil, false, err
	}
	for _, g := range p.trim() {
		rows = append(rows, *g)
	}
	return rows, p.last != nil, nil
}

// readTiers reads each day from the coarsest tier that can form the groups, or else from the finest that has it.
func (v *CostView) readTiers(p *costPage) (err error) {
	q := p.q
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
		err = cmp.Or(err, v.read(p, tierTotals, costDayKey(tierTotals, q.FromDay), costDayKey(tierTotals, totalsBefore), nil))
	}
	return err
}

// readDay reads the rows of a day that can belong to the page.
func (v *CostView) readDay(p *costPage, tier costTier, day uint32) error {
	from, to := costDayKey(tier, day), costDayKey(tier, day+1)
	switch q := p.q; {
	case tier == tierCustomers:
		from, to = p.customerRange(day)
	case tier != tierTasks:
	case !q.Task.IsZero() && !q.Descendants:
		from = append(from, q.Task[:]...)
		to = afterNames(from)
	case p.after != nil && p.inTaskOrder(day, p.after):
		from = append(from, p.after.Task[:]...)
	}
	return v.read(p, tier, from, to, nil)
}

// afterNames returns a key above all those in which a name follows prefix.
func afterNames(prefix []byte) []byte {
	return append(wire.Clone(prefix), 0xff, 0xff, 0xff) // above the length of any name
}

// read adds the rows in a key range to the page, and stops once the rest cannot belong to it. A nil keep accepts all.
func (v *CostView) read(p *costPage, tier costTier, from, to []byte, keep func(*CostRow) bool) (bad error) {
	err := v.scan(from, to, func(key, value []byte) bool {
		row, ancestors, err := readCostRow(key, value)
		bad = err
		if err != nil || p.endsBefore(tier, &row) {
			return false
		}
		row.Remainder = p.q.lacksDetail(tier, &row)
		if keep == nil || keep(&row) {
			p.add(&row, ancestors)
		}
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

// endsBefore reports whether a row, and the later rows of its tier and day, follow the page's last group.
func (p *costPage) endsBefore(tier costTier, row *CostRow) bool {
	switch {
	case p.last == nil:
		return false
	case tier == tierTasks:
		return p.inTaskOrder(row.Day, p.last) && row.Task.Compare(p.last.Task) > 0
	case tier == tierCustomers:
		return p.inCustomerOrder(row.Day, p.last) && compareCustomers(row.Customer, p.last.Customer) > 0
	}
	return false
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
