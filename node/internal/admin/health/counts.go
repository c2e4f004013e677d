package health

// Nodes report their task counts at different moments, and a shard can have no leader or two that claim it.
// Invariants:
//   - A sum has each shard at most once, from the leader with the highest term.
//   - A leader reports a shard only if its lease table was loaded for that term throughout the count.
//   - The sum names every shard that it omits.

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/spec"
)

// taskCounts counts the tasks of one or more shards.
type taskCounts struct {
	Tasks       map[string]int        `json:"tasks"`
	Queue       map[string]queueStats `json:"queue"`
	DeadLetters *int                  `json:"dead_letters,omitempty"` // nil from older releases
	Partial     bool                  `json:"partial,omitempty"`
	Fleets      survey                `json:"fleets,omitzero"` // only on request; nil from older releases

	Unserved []api.UnservedQueue `json:"unserved,omitempty"` // only for a single shard; nil from older releases
}

func newTaskCounts() taskCounts {
	return taskCounts{Tasks: map[string]int{}, Queue: map[string]queueStats{}, DeadLetters: new(0)}
}

func (c *taskCounts) add(part taskCounts) {
	for state, k := range part.Tasks {
		c.Tasks[state] += k
	}
	for name, q := range part.Queue {
		sum := c.Queue[name]
		c.Queue[name] = queueStats{sum.Queued + q.Queued, sum.Leased + q.Leased, sum.Delayed + q.Delayed, lease.Earlier(sum.Oldest, q.Oldest)}
	}
	*c.DeadLetters += part.deadLetters()
	c.Partial = c.Partial || part.Partial
}

func (c *taskCounts) deadLetters() int {
	if c.DeadLetters == nil {
		return c.Tasks[ledger.StateFailed.String()]
	}
	return *c.DeadLetters
}

// newestLeaders returns each shard's status from the node that leads it in the highest term.
func newestLeaders(all map[uint64]stats) map[uint32]api.ShardStatus {
	led := map[uint32]api.ShardStatus{}
	for _, s := range all {
		for _, shard := range s.Led {
			if old, ok := led[shard.Shard]; !ok || old.Term < shard.Term {
				led[shard.Shard] = shard
			}
		}
	}
	return led
}

// disjointCounts returns the counts that may be added up, and the task shards that they omit.
func disjointCounts(all map[uint64]stats, shards uint32) (parts []taskCounts, missing []uint32) {
	led := newestLeaders(all)
	deposed := func(s api.ShardStatus) bool { return s.Shard != spec.ControlShard && s.Term < led[s.Shard].Term }
	counted := map[uint32]bool{}
	for _, s := range all {
		useTotal := s.Shards == nil && !slices.ContainsFunc(s.Led, deposed) // an older release's total cannot be split
		if useTotal {
			parts = append(parts, s.taskCounts)
		}
		for _, shard := range s.Led {
			if part, ok := s.Shards[shard.Shard]; ok && !deposed(shard) {
				parts = append(parts, part)
				counted[shard.Shard] = true
			} else if useTotal {
				counted[shard.Shard] = true
			}
		}
	}
	for shard := uint32(1); shard < shards; shard++ {
		if !counted[shard] {
			missing = append(missing, shard)
		}
	}
	return parts, missing
}

// countLed adds the counts of the shards in s.Led to s.
func (n *Health) countLed(s *stats, q statsRequest) error {
	for _, led := range s.Led {
		r := replica{led.Shard, n.TaskShard(led.Shard), n.LeaseTable(led.Shard)}
		if r.machine == nil || r.leases == nil {
			continue
		}
		loaded := r.leases.LeaderTerm() == led.Term
		part, err := n.countShard(r, q, censusBudget/time.Duration(len(s.Led)))
		switch {
		case err != nil:
			return err
		case !q.ByShard:
			s.add(part)
		case loaded && r.leases.LeaderTerm() == led.Term:
			s.Shards[led.Shard] = part
		}
	}
	return nil
}

func (n *Health) countShard(r replica, q statsRequest, budget time.Duration) (c taskCounts, err error) {
	caller := q.caller()
	if caller.Confined() {
		c, err = n.countFleets(r, caller, budget)
	} else {
		var states stateCounts
		leases := map[string]*lease.TableCounts{}
		r.machine.View(states.add)
		r.leases.Counts(leases)
		n.delayForLinks(r, caller, leases)
		c = countsOf(&states, leases, n.deadLetters(r.shard, r.machine))
	}
	c.Unserved = n.unservedIn(r, caller)
	if q.Survey && err == nil {
		c.Fleets = n.surveyFor(caller, r, *c.DeadLetters, budget)
	}
	return c, err
}

// countsOf combines the counts of a ledger and its lease table.
func countsOf(states *stateCounts, leases map[string]*lease.TableCounts, deadLetters int) taskCounts {
	c := newTaskCounts()
	c.DeadLetters = &deadLetters
	states.overlay(leases)
	for state, k := range states {
		if k > 0 {
			c.Tasks[ledger.State(state).String()] = int(k)
		}
	}
	for capability, q := range leases {
		if eligibility.IsCarrier(capability) {
			continue
		}
		declared := q.Queued - q.Offered // these actions wait for their own agent to declare them again, and need no worker
		c.Queue[capability] = queueStats{Queued: q.Offered, Leased: q.Leased, Delayed: q.Delayed + declared, Oldest: q.Oldest}
	}
	return c
}
