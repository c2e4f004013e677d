package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/work/firstrun"
	"github.com/quorate/quorate/node/internal/work/sites"
)

// The waits after which the doctor warns.
const (
	longWait         = 30 * time.Minute
	longApprovalWait = time.Hour
)

// replica is the local replica of a task shard.
type replica struct {
	shard   uint32
	machine *route.TaskMachine
	leases  *lease.Table
}

// survey holds the tasks that need attention, by fleet. The fleet "" has the tasks whose fleet is not known.
type survey map[string]*attention

// attention counts one fleet's tasks that need attention. Waits omit paused tasks.
type attention struct {
	DeadLetters     int      `json:"dead_letters,omitempty"`
	InDoubt         int      `json:"in_doubt,omitempty"`
	FailedRollbacks int      `json:"failed_rollbacks,omitempty"`
	Unapproved      int      `json:"unapproved,omitempty"` // for longApprovalWait
	Overdue         int      `json:"overdue,omitempty"`    // ready for longWait
	OverdueTask     string   `json:"overdue_task,omitempty"`
	WithoutAgent    int      `json:"without_agent,omitempty"`
	Capabilities    []string `json:"capabilities,omitempty"` // of WithoutAgent; the first maxDoctorReasons in sort order
}

func (s survey) of(fleet string) *attention {
	if s[fleet] == nil {
		s[fleet] = &attention{}
	}
	return s[fleet]
}

func (a *attention) add(b *attention) {
	a.DeadLetters += b.DeadLetters
	a.InDoubt += b.InDoubt
	a.FailedRollbacks += b.FailedRollbacks
	a.Unapproved += b.Unapproved
	a.Overdue += b.Overdue
	a.OverdueTask = cmp.Or(a.OverdueTask, b.OverdueTask)
	a.addWithoutAgent(b.WithoutAgent, b.Capabilities...)
}

func (a *attention) addWithoutAgent(tasks int, capabilities ...string) {
	a.WithoutAgent += tasks
	for _, c := range capabilities {
		if i, found := slices.BinarySearch(a.Capabilities, c); !found {
			a.Capabilities = slices.Insert(a.Capabilities, i, c)[:min(len(a.Capabilities)+1, maxDoctorReasons)]
		}
	}
}

// needsAgent is false for a session task, which waits for a person to start an agent.
func needsAgent(capability string) bool { return !strings.HasPrefix(capability, workspace.Action+":") }

// mergeSurveys adds up the shards' surveys. For an older release, it uses the counts without fleets.
func mergeSurveys(parts []taskCounts, queues []api.QueueStatus) survey {
	sum := survey{}
	for _, part := range parts {
		for fleet, a := range part.Fleets {
			sum.of(fleet).add(a)
		}
		if part.Fleets != nil {
			continue
		}
		sum.of("").add(&attention{DeadLetters: part.deadLetters(), InDoubt: part.Tasks[ledger.StateUnknown.String()]})
		for _, q := range queues {
			if tasks := part.Queue[q.Capability].Queued; tasks > 0 && q.Workers == 0 && needsAgent(q.Capability) {
				sum.of("").addWithoutAgent(tasks, q.Capability)
			}
		}
	}
	return sum
}

// surveyFor returns the survey of the caller's fleets, which have the given number of dead letters in the shard.
func (n *Health) surveyFor(caller *api.Caller, r replica, deadLetters int, budget time.Duration) survey {
	s := survey{}
	for fleet, a := range n.surveyLive(r).fleets {
		if caller.Sees(fleet) {
			s.of(fleet).add(a)
		}
	}
	if deadLetters == 0 {
		return s
	}
	finished, _ := n.censusOf(r.shard).counts(r.machine.View, time.Now, budget) // after an error, the fleets are not known
	for _, fleet := range slices.Sorted(maps.Keys(finished)) {
		if k := min(deadLetters, finished[fleet].deadLettersIn(n.FormatOf(r.shard))); k > 0 && caller.Sees(fleet) {
			s.of(fleet).DeadLetters = k
			deadLetters -= k
		}
	}
	s.of("").DeadLetters = deadLetters // the census has yet to reach them
	return s
}

// liveSurvey is the result of reading a shard's tasks in memory. It is never modified.
type liveSurvey struct {
	fleets survey
	oldest int64 // when the oldest task that waits for an agent became ready; 0 if there is none

	forLinks map[fleetQueue]int // the ready tasks that only an absent link can take
}

// fleetQueue identifies the ready tasks of one fleet and capability.
type fleetQueue struct{ fleet, capability string }

// surveyCache limits the surveys of a large shard to the same share of the time as its census.
type surveyCache struct {
	mu    sync.Mutex // held while reading the tasks
	last  liveSurvey
	until time.Time
}

func (n *Health) surveyLive(r replica) liveSurvey {
	entry, _ := n.surveys.LoadOrStore(r.shard, &surveyCache{})
	c := entry.(*surveyCache)
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	if began.Before(c.until) {
		return c.last
	}
	c.last = liveSurvey{fleets: survey{}, forLinks: map[fleetQueue]int{}}
	links := n.sites.Index()
	read := n.surveyWaits(r, links, &c.last) + surveyEffects(r, links, c.last.fleets, n.LedgerMillis())
	if read >= censusCached {
		c.until = began.Add(censusShare * time.Since(began))
	}
	return c.last
}

// surveyWaits adds the tasks that wait for an agent or an approver, and returns the number of tasks that it read.
func (n *Health) surveyWaits(r replica, links sites.Index, s *liveSurvey) (read int) {
	ready := map[fleetQueue]int{}
	pools := n.capabilitiesByPool()
	needsLink := func(q fleetQueue) bool {
		if s.forLinks[q] > 0 || ready[q] > 0 { // it has been decided
			return s.forLinks[q] > 0
		}
		return isAbsent(links.Taker(q.fleet, q.capability)) && !n.isServed(q, pools)
	}
	now := n.LedgerMillis()
	differ := func(oldest, newest int64) bool {
		divides := func(wait time.Duration) bool {
			return now-oldest > wait.Milliseconds() && now-newest <= wait.Milliseconds()
		}
		return divides(longWait) || divides(longApprovalWait) || n.fleets.HasTaskPauses()
	}
	read = r.leases.EachWaiting(differ, func(b *task.Brief, tasks int) {
		switch q := (fleetQueue{b.Fleet, b.Capability}); {
		case n.fleets.PauseOf(b) != nil, eligibility.IsCarrier(b.Capability):
		case b.State == ledger.StateReady && needsLink(q):
			s.forLinks[q] += tasks
		case b.State == ledger.StateReady:
			ready[q] += tasks
			s.oldest = lease.Earlier(s.oldest, b.ReadyMillis)
			if now-b.ReadyMillis > longWait.Milliseconds() {
				a := s.fleets.of(b.Fleet)
				a.Overdue += tasks
				if a.OverdueTask == "" {
					a.OverdueTask = b.ID.String()
				}
			}
		case now-b.CreatedMillis > longApprovalWait.Milliseconds():
			s.fleets.of(b.Fleet).Unapproved += tasks
		}
	})
	for q, tasks := range ready {
		if !n.isServed(q, pools) {
			s.fleets.of(q.fleet).addWithoutAgent(tasks, q.capability)
		}
	}
	return read
}

// isServed reports whether a queue has a healthy agent, or needs none.
func (n *Health) isServed(q fleetQueue, pools map[string]capabilitySet) bool {
	return n.hasAgent(q, pools) || !needsAgent(q.capability) || n.eligibility.IsTestFleet(q.fleet)
}

// surveyEffects adds the unknown outcomes and the failed rollbacks, and returns the number of tasks that it read.
func surveyEffects(r replica, links sites.Index, s survey, nowMillis int64) (read int) {
	var stuck []ledger.TaskID
	more := false
	r.machine.View(func(t *task.Tasks) {
		stuck = t.Stuck()
		more = t.Counts()[ledger.StateUnknown] > 0
	})
	for _, id := range stuck {
		t, _, _ := r.machine.Peek(id) // after an error, the fleet is not known
		s.of(t.Spec.Fleet).FailedRollbacks++
	}
	for q := (task.Query{States: []ledger.State{ledger.StateUnknown}, Peek: true}); more; {
		r.machine.View(func(t *task.Tasks) {
			page, _ := t.Scan(q) // reads only memory, so it cannot fail
			for i := range page.Tasks {
				if unknown := &page.Tasks[i]; !inRoutineVerification(unknown, nowMillis) {
					s.of(unknown.Spec.Fleet).InDoubt++
				}
			}
			read += len(page.Tasks)
			q.After, more = page.Next, page.More
		})
	}
	links.EachAwaited(r.machine, func(_ *sites.Link, fleet string) {
		s.of(fleet).InDoubt = max(s.of(fleet).InDoubt-1, 0) // the task may be newer than the count
	})
	return read + len(stuck)
}

// inRoutineVerification is [firstrun.InRoutineVerification] for an unknown task in the ledger.
func inRoutineVerification(t *task.Task, nowMillis int64) bool {
	isFirst := t.OnlyDoubted && t.Txn != nil && !t.Txn.Verify.IsZero()
	return isFirst && nowMillis-t.UpdatedMillis < firstrun.Grace.Milliseconds()
}

// capabilitySet holds the capabilities of some agents.
type capabilitySet map[string]bool

func (c capabilitySet) covers(capability string) bool {
	action, target, _ := strings.Cut(capability, ":")
	return c[capability] || c[action+":*"] || c["*:"+target] || c["*:*"]
}

// capabilitiesByPool returns the capabilities of the healthy agents.
func (n *Health) capabilitiesByPool() map[string]capabilitySet {
	pools := map[string]capabilitySet{}
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if a.State != control.AgentHealthy {
				return
			}
			pool := n.fleets.HomeOf(a).Pool()
			if pools[pool] == nil {
				pools[pool] = capabilitySet{}
			}
			for _, of := range a.Capabilities {
				pools[pool][of.Action+":"+of.Target] = true
			}
		})
	})
	return pools
}
