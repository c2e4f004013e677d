package health

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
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
func (n *Health) statsOf(ctx context.Context, node uint64, of scope) (stats, error) {
	local, confined := node == n.ID.RaftID, of.caller().Confined()
	switch {
	case local && confined:
		return n.fleetStatsHere(ctx, of)
	case local:
		return n.statsHere(ctx, struct{}{})
	case confined:
		s, err := route.CallPeer[scope, stats](ctx, n.Router, node, route.MethodFleetStats, of)
		if _, refused := errors.AsType[*peer.RemoteError](err); !refused {
			return s, err
		}
	}
	s, err := route.CallPeer[struct{}, stats](ctx, n.Router, node, route.MethodStats, struct{}{})
	if confined { // an older release cannot count by fleet
		s = stats{NodeID: s.NodeID, Version: s.Version, Led: s.Led, Disk: s.Disk}
	}
	return s, err
}

// fleetStatsHere is like statsHere, but counts only the tasks and agents of a scope.
func (n *Health) fleetStatsHere(_ context.Context, of scope) (stats, error) {
	s, caller := n.nodeStats(), of.caller()
	visible := func(agent string) bool {
		home := n.fleets.LocalHome(agent)
		return home.Fleet != "" && home.VisibleTo(caller)
	}
	for _, agent := range n.agents.Sessions.All() {
		if visible(agent) {
			s.Sessions++
		}
	}
	s.Steals.Agents = slices.DeleteFunc(n.agents.Dispatcher.Counts.List().Agents, func(a api.AgentSteals) bool { return !visible(a.AgentID) })
	var states stateCounts
	leases := map[string]*lease.TableCounts{}
	for _, st := range s.Led {
		m, table := n.TaskShard(st.Shard), n.LeaseTable(st.Shard)
		if m == nil || table == nil {
			continue
		}
		c, _ := n.censuses.LoadOrStore(st.Shard, &census{})
		finished, err := c.(*census).counts(m.View, time.Now, censusBudget/time.Duration(len(s.Led)))
		if err != nil {
			return s, problem.Internal(err)
		}
		for fleet, counts := range finished {
			if !caller.Sees(fleet) {
				continue
			}
			for state, k := range counts.states {
				states[state] += k
			}
			if n.FormatOf(st.Shard) < ledger.Format5 {
				*s.DeadLetters += int(counts.states[ledger.StateFailed])
			} else {
				*s.DeadLetters += counts.deadLetters
			}
		}
		for q, more := (ledger.Query{States: unfinishedStates}), true; more; {
			m.View(func(t *ledger.Tasks) {
				page, _ := t.Count(q, func(fleet string, state ledger.State) { // reads only memory, so it cannot fail
					if caller.Sees(fleet) {
						states[state]++
					}
				})
				q.After, more = page.Next, page.More
			})
		}
		table.CountFleets(caller.Sees, leases)
	}
	s.setTasks(&states, leases)
	for capability, q := range s.Queue {
		q.Oldest = leases[capability].Oldest
		s.Queue[capability] = q
	}
	return s, nil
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

// The ledger counts tasks only by state, so counting a fleet's finished tasks takes a scan.
const (
	censusBudget = 300 * time.Millisecond // scan time per request; a longer scan continues with the next request
	censusCached = 20_000                 // tasks in a shard from which a result is cached
	censusShare  = 50                     // a result is cached this many times as long as its scan took
)

// fleetCounts holds the counts of one fleet's finished tasks.
type fleetCounts struct {
	states      stateCounts
	deadLetters int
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
func (c *census) counts(view func(func(*ledger.Tasks)), now func() time.Time, budget time.Duration) (_ map[string]*fleetCounts, err error) {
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
		var page ledger.Page
		view(func(t *ledger.Tasks) { page, err = c.countPage(t) })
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
func (c *census) countPage(t *ledger.Tasks) (ledger.Page, error) {
	failures := ledger.Query{Peek: true, After: c.after, States: []ledger.State{ledger.StateFailed, ledger.StateTimedOut, ledger.StateRolledBack}}
	page, err := t.Count(ledger.Query{States: finishedStates, After: c.after}, func(fleet string, s ledger.State) {
		if c.partial[fleet] == nil {
			c.partial[fleet] = &fleetCounts{}
		}
		c.partial[fleet].states[s]++
		c.tasks++
		if slices.Contains(failures.States, s) {
			failures.Limit++
		}
	})
	if err != nil || failures.Limit == 0 {
		return page, err
	}
	list, err := t.List(failures) // the limit ends it within the page
	for i := range list {
		if list[i].DeadLetter() {
			c.partial[list[i].Spec.Fleet].deadLetters++
		}
	}
	return page, err
}
