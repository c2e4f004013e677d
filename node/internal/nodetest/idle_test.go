//go:build integration

package nodetest_test

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// A new leader queues every ready task again, so a later fault hides a task that the dispatcher has lost. The rule idle
// finds such a task first: while the cluster is calm, no ready task waits beside an idle, capable agent.
//
// A task may rightly wait for a while, for example to avoid the agent that has failed it. A short wait is therefore only
// a suspicion, which postpones the next fault until the task is leased. It becomes a violation once it has outlasted
// every documented wait. Tasks that a limit or a budget defers are not ready, and a pause is not calm.
const (
	idleInterval = time.Second // between two inspections
	suspectWait  = 2 * time.Second
	// stuckWait exceeds the 90 s for which an agent may be reserved for a task that runs alone.
	stuckWait = 2 * time.Minute
)

// servedCapabilities has the capabilities whose agents ask for work until the simulation ends, with their workloads.
var servedCapabilities = map[string]string{
	"pay:counter": "payments", "trace:counter": "payments", "refund:counter": "payments",
	"carry:box": "jobs", "carry:crate": "jobs", "carry:parcel": "jobs",
	"ask:tokens": "spending", "buy:tokens": "spending", "plan:tokens": "spending", "inspect:tokens": "spending",
	"deliver:courier": "delivery", "track:courier": "delivery", "recall:courier": "delivery",
	"shop:order": "orders", "shop:pick": "orders", "shop:invoice": "orders", "shop:rent": "orders", "pay:bank": "orders",
}

// limitedCapabilities have agents with few slots, which are certainly idle only while they hold no task.
var limitedCapabilities = []string{"carry:crate", "carry:parcel"}

// queuedTask identifies one stay of a task in the queue of one leader.
type queuedTask struct {
	id          ledger.TaskID
	capability  string
	term, epoch uint64
}

// idleWatch belongs to the loop's goroutine.
type idleWatch struct {
	since     map[queuedTask]time.Time // when each waiting task was first seen
	calmSince time.Time
	inspected time.Time
	checks    map[string]int
}

// watchIdleAgents enables the rule, and returns the function that prints its checks.
func (s *simulation) watchIdleAgents() (stop func()) {
	s.idle = &idleWatch{checks: map[string]int{}, calmSince: time.Now()}
	for _, workload := range servedCapabilities {
		s.idle.checks["idle/"+workload] = 0
	}
	return func() { printChecks(s.idle.checks) }
}

// inspectQueues records which tasks are waiting. The loop calls it at every iteration.
func (s *simulation) inspectQueues() {
	w := s.idle
	if w == nil { // the site simulation stops its workers
		return
	}
	now := time.Now()
	calm := len(s.era.timers) == 0 && s.era.open.Load() == 0
	if !calm {
		w.calmSince = now
	}
	if now.Sub(w.inspected) < idleInterval {
		return
	}
	w.inspected = now
	waiting, leased := s.listQueues()
	since := map[queuedTask]time.Time{}
	for _, queued := range waiting {
		if leased[queued.capability] > 0 && slices.Contains(limitedCapabilities, queued.capability) {
			continue
		}
		since[queued] = now
		if first, seen := w.since[queued]; seen {
			since[queued] = first
		}
	}
	w.since = since
	if now.Sub(w.calmSince) >= suspectWait {
		for capability, count := range leased {
			w.checks["idle/"+servedCapabilities[capability]] += count
		}
	}
}

// listQueues returns the tasks that are ready in the ledger and have no lease, and counts the leases by capability.
func (s *simulation) listQueues() (waiting []queuedTask, leased map[string]int) {
	leased = map[string]int{}
	for _, n := range s.c.Running(s.era.damaged) {
		router := n.Router()
		if router == nil || n.LogStalled() {
			continue
		}
		for shard, replica := range *router.Replicas.Of.Load() {
			table := router.LeaseTable(shard)
			if table == nil || !n.Leads(shard) {
				continue
			}
			var served []task.Brief
			replica.Machine.View(func(t *task.Tasks) { served = listServed(t) })
			for _, b := range served {
				_, epoch, held := table.Overlay(b.ID)
				if held {
					leased[b.Capability]++
				} else if b.State == ledger.StateReady && b.Isolation == task.IsolationNone {
					waiting = append(waiting, queuedTask{b.ID, b.Capability, table.LeaderTerm(), epoch})
				}
			}
		}
	}
	return waiting, leased
}

// listServed returns the ready and running tasks that any agent of a served capability may take.
func listServed(t *task.Tasks) (served []task.Brief) {
	t.Live(func(b task.Brief) bool {
		active := b.State == ledger.StateReady || b.State == ledger.StateRunning
		offered := !b.Self && b.Fleet == api.DefaultFleet
		if active && offered && servedCapabilities[b.Capability] != "" {
			served = append(served, b)
		}
		return true
	})
	return served
}

// suspects returns the tasks that have waited in a calm period, or for longer than a fault lasts.
func (w *idleWatch) suspects() []queuedTask {
	enough := maxFaultTime + recoveryTime
	if w.inspected.Sub(w.calmSince) >= recoveryTime+suspectWait {
		enough = suspectWait
	}
	return slices.DeleteFunc(slices.Collect(maps.Keys(w.since)), func(queued queuedTask) bool { return w.inspected.Sub(w.since[queued]) < enough })
}

// awaitSuspects runs the loop until each suspect has left its queue, or reports it. Call it before a fault.
func (s *simulation) awaitSuspects() {
	w := s.idle
	began := time.Now()
	for _, suspect := range w.suspects() {
		for !w.since[suspect].IsZero() {
			if min(time.Since(began), time.Since(w.calmSince)) > stuckWait {
				why, err := s.c.Admin.Why(s.t.Context(), suspect.id.String())
				s.report("idle", "task %s (%s) has been ready for %v beside an idle agent: %s %v %v",
					suspect.id, suspect.capability, time.Since(w.since[suspect]), why.Summary, why.Details, err)
				s.t.FailNow()
			}
			s.pass(idleInterval)
		}
		logf("task %s (%s) has postponed the next fault by %v", suspect.id, suspect.capability, time.Since(began))
	}
}
