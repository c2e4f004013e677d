package health

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// scope selects the fleets that a status covers. The zero value selects all.
type scope struct {
	Fleet  string   `json:"fleet,omitempty"`
	Hidden []string `json:"hidden,omitempty"` // sorted
}

// caller returns a caller that sees exactly the scope's fleets.
func (s scope) caller() *api.Caller {
	c := api.Caller{Fleet: s.Fleet}.Hiding(func() []string { return s.Hidden })
	return &c
}

// statsOf returns a node's stats for a scope.
func (n *Health) statsOf(ctx context.Context, node uint64, q statsRequest) (stats, error) {
	if node == n.ID.RaftID {
		return n.statsHere(ctx, q)
	}
	confined := q.caller().Confined()
	if confined {
		s, err := route.CallPeer[statsRequest, stats](ctx, n.Router, node, route.MethodFleetStats, q)
		if _, refused := errors.AsType[*peer.RemoteError](err); !refused {
			return s, err
		}
		q = statsRequest{}
	}
	s, err := route.CallPeer[statsRequest, stats](ctx, n.Router, node, route.MethodStats, q)
	if confined { // an older release cannot count by fleet, so its shards are missing
		s = stats{NodeID: s.NodeID, Version: s.Version, Led: s.Led, Disk: s.Disk, Shards: map[uint32]taskCounts{}}
	}
	return s, err
}

// fleetAgents returns the sessions and steals of the agents that a caller may see.
func (n *Health) fleetAgents(caller *api.Caller) (sessions int, steals api.Steals) {
	visible := func(agent string) bool {
		home := n.fleets.LocalHome(agent)
		return home.Fleet != "" && home.VisibleTo(caller)
	}
	for _, agent := range n.agents.Sessions.All() {
		if visible(agent) {
			sessions++
		}
	}
	steals.Agents = slices.DeleteFunc(n.agents.Dispatcher.Counts.List().Agents, func(a api.AgentSteals) bool { return !visible(a.AgentID) })
	return sessions, steals
}

// countFleets counts a shard's tasks in the fleets that a caller may see.
func (n *Health) countFleets(r replica, caller *api.Caller, budget time.Duration) (taskCounts, error) {
	finished, err := n.censusOf(r.shard).counts(r.machine.View, time.Now, budget)
	if err != nil {
		return taskCounts{}, problem.Internal(err)
	}
	var states stateCounts
	deadLetters := 0
	for fleet, counts := range finished {
		if !caller.Sees(fleet) {
			continue
		}
		for state, k := range counts.states {
			states[state] += k
		}
		deadLetters += counts.deadLettersIn(n.FormatOf(r.shard))
	}
	unfinished := task.Search{States: unfinishedStates}
	unfinished.Count = func(x task.TaskTally) {
		if caller.Sees(x.Fleet) {
			states[x.State] += uint64(x.Tasks)
		}
	}
	for more := true; more; {
		r.machine.View(func(t *task.Tasks) {
			found, _ := t.Find(&unfinished) // reads only memory, so it cannot fail
			more = found.More
		})
	}
	leases := map[string]*lease.TableCounts{}
	r.leases.CountFleets(caller.Sees, leases)
	n.delayForLinks(r, caller, leases)
	c := countsOf(&states, leases, deadLetters)
	c.Partial = !n.isCurrent(r, finished)
	return c, nil
}

// isCurrent reports whether the result of a census adds up to the shard's own counts.
func (n *Health) isCurrent(r replica, finished map[string]*fleetCounts) bool {
	var rest stateCounts
	r.machine.View(rest.add)
	deadLetters := n.deadLetters(r.shard, r.machine)
	for _, counts := range finished {
		deadLetters -= counts.deadLettersIn(n.FormatOf(r.shard))
		for state, k := range counts.states {
			rest[state] -= k
		}
	}
	return deadLetters == 0 && !slices.ContainsFunc(finishedStates, func(s ledger.State) bool { return rest[s] != 0 })
}

func (n *Health) censusOf(shard uint32) *census {
	c, _ := n.censuses.LoadOrStore(shard, &census{})
	return c.(*census)
}

var finishedStates, unfinishedStates = func() (finished, unfinished []ledger.State) {
	for s := ledger.State(1); int(s) < int(ledger.NumStates); s++ {
		if s.Terminal() {
			finished = append(finished, s)
		} else {
			unfinished = append(unfinished, s)
		}
	}
	return finished, unfinished
}()

// Until a restarted replica has built its index, counting a fleet's finished tasks takes a scan.
const (
	censusBudget = 300 * time.Millisecond // scan time per request; a longer scan continues with the next request
	censusCached = 20_000                 // tasks read, from which a result is cached
	censusShare  = 50                     // a result is cached this many times as long as its scan took
)

// fleetCounts holds the counts of one fleet's finished tasks.
type fleetCounts struct {
	states      stateCounts
	deadLetters int
}

// deadLettersIn returns the dead letters as a ledger format defines them.
func (c *fleetCounts) deadLettersIn(format uint8) int {
	if format < ledger.Format5 {
		return int(c.states[ledger.StateFailed])
	}
	return c.deadLetters
}

// census counts the finished tasks of one shard by fleet.
type census struct {
	mu    sync.Mutex              // held while scanning
	last  map[string]*fleetCounts // result of the last complete scan; never modified
	until time.Time               // expiry of last

	// The scan in progress, if partial is not nil.
	partial map[string]*fleetCounts
	after   ledger.TaskID
	tasks   int
	spent   time.Duration
}

// counts scans for at most about budget and returns the last complete result, which is nil until
// the first scan has finished.
func (c *census) counts(view func(func(*task.Tasks)), now func() time.Time, budget time.Duration) (_ map[string]*fleetCounts, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	began := now()
	if began.Before(c.until) {
		return c.last, nil
	}
	if c.partial == nil {
		c.partial, c.after, c.tasks, c.spent = map[string]*fleetCounts{}, ledger.TaskID{}, 0, 0
	}
	for {
		var page task.Page
		view(func(t *task.Tasks) { page, err = c.countPage(t) })
		if err != nil {
			c.partial = nil
			return nil, err
		}
		c.after = page.Next
		took := now().Sub(began)
		if page.More && took < budget {
			continue
		}
		if c.spent += took; !page.More {
			if c.last, c.partial = c.partial, nil; c.tasks >= censusCached {
				c.until = began.Add(censusShare * c.spent)
			}
		}
		return c.last, nil
	}
}

// countPage adds the next page of finished tasks to the scan in progress.
func (c *census) countPage(t *task.Tasks) (task.Page, error) {
	found, err := t.Find(&task.Search{States: finishedStates, After: c.after, Count: func(x task.TaskTally) {
		if c.partial[x.Fleet] == nil {
			c.partial[x.Fleet] = &fleetCounts{}
		}
		c.partial[x.Fleet].states[x.State] += uint64(x.Tasks)
		if x.DeadLetter {
			c.partial[x.Fleet].deadLetters += x.Tasks
		}
	}})
	c.tasks += found.Examined
	return found.Page, err
}
