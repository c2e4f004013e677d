package reserve

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// Intervals and timeouts for automatic release.
const (
	expiryMinInterval  = 200 * time.Millisecond // minimum time between expiry rounds, which write log entries
	expiryIdleInterval = time.Hour              // timer period when nothing is due
	ownerEvery         = 500 * time.Millisecond
	ownerRounds        = 4                // the tasks' shard leaders are queried once in this many rounds
	ownerLost          = 10 * time.Second // grace period for a task with no holder, as a new leader may not know the holder yet
)

// expiryLoop proposes the release of expired reservations on the shards that this node leads.
func (n *Reserve) expiryLoop() {
	t := time.NewTimer(expiryIdleInterval)
	defer t.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.changed:
		case <-t.C:
		}
		next, now := int64(0), n.LedgerMillis()
		for shard, m := range n.led() {
			ends := m.Reserved.Ends.Load()
			if ends != 0 && ends <= now {
				rounds := 1
				m.View(func(t *task.Tasks) { rounds += t.ReservationCount() / task.MaxEnded }) // enough commands even if all have expired
				n.Propose(shard, slices.Repeat([]ledger.Command{&task.ReservationsDue{}}, rounds))
			}
			if ends != 0 && (next == 0 || ends < next) {
				next = ends
			}
		}
		pause := expiryIdleInterval
		if next != 0 {
			pause = min(expiryIdleInterval, max(expiryMinInterval, time.Duration(next-now)*time.Millisecond))
		}
		t.Reset(pause)
		rest := time.NewTimer(expiryMinInterval) // coalesce bursts of changes
		select {
		case <-n.Ctx.Done():
		case <-rest.C:
		}
		rest.Stop()
	}
}

// led iterates over the task shards that this node leads.
func (n *Reserve) led() func(func(uint32, *route.TaskMachine) bool) {
	return func(yield func(uint32, *route.TaskMachine) bool) {
		for shard, r := range *n.Replicas.Of.Load() {
			if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID && !yield(shard, r.Machine) {
				return
			}
		}
	}
}

// ownerLoop releases task-bound reservations whose agent no longer holds the task, on the shards that this
// node leads. If there are no task-bound reservations, it only reads one counter per shard.
func (n *Reserve) ownerLoop() {
	lost := map[ledger.TaskID]time.Time{}
	round := 0
	n.Every(ownerEvery, func() {
		owned := ownedByTask{}
		for _, m := range n.led() {
			if m.Reserved.OfTasks.Load() > 0 {
				m.View(func(t *task.Tasks) {
					list, _ := t.Reservations(ledger.TaskID{}, task.MaxReservations, func(x *task.Reservation) bool { return !x.Task.IsZero() })
					for _, x := range list {
						owned[x.Task] = append(owned[x.Task], ownedReservation{x, t.ReservationRevision(x.ID)})
					}
				})
			}
		}
		if len(owned) == 0 {
			n.owned.Store(nil)
			return
		}
		n.owned.Store(&owned)
		if round++; n.blockLeft.Swap(false) || round%ownerRounds == 0 {
			lost = n.askOwners(owned, lost)
		}
	})
}

// TasksReloaded implements [route.TaskObserver]. Events are only a shortcut: ownerLoop finds the skipped changes.
func (n *Reserve) TasksReloaded(uint32) {}

// TasksChanged handles task events on every replica. It releases a task's reservations as soon as
// the attempt finishes, and transfers them after a handoff.
func (n *Reserve) TasksChanged(_ uint32, events []task.Event) {
	owned := n.owned.Load()
	if owned == nil {
		return
	}
	for i := range events {
		e := &events[i]
		var over []ownedReservation
		for _, x := range (*owned)[e.ID] {
			leaseEnded := e.Agent == x.Agent && e.State != ledger.StateRunning
			switch h := e.Handoff; {
			case e.State.Terminal() && e.State != ledger.StateCompleted && x.Block != "":
				n.blockLeft.Store(true)
			case e.State.Terminal() || leaseEnded && x.Block == "":
				over = append(over, x)
			case h != nil && h.State == task.HandoffAccepted && h.From == x.Agent && x.ID.Shard() != e.ID.Shard():
				n.Propose(x.ID.Shard(), []ledger.Command{&task.PassReservations{Task: e.ID, From: h.From, To: h.To}})
			}
		}
		n.endOwned(over)
	}
}

func (n *Reserve) endOwned(list []ownedReservation) {
	const reason = "the agent no longer holds the task"
	for _, x := range list {
		var c ledger.Command = &task.Unreserve{IDs: []ledger.TaskID{x.ID}, Reason: reason}
		if x.Block != "" { // another attempt may have adopted it since
			c = &task.UnreserveAsOf{ID: x.ID, AsOf: x.revision, Reason: reason}
		}
		n.Propose(x.ID.Shard(), []ledger.Command{c})
	}
}

// askOwners looks up the tasks' current holders, and releases or transfers stale reservations. The map lost
// holds, for each task without a holder, when it was first seen without one. The result is the updated map.
func (n *Reserve) askOwners(owned ownedByTask, lost map[ledger.TaskID]time.Time) (still map[ledger.TaskID]time.Time) {
	still = map[ledger.TaskID]time.Time{}
	holders := n.holdersOf(n.Ctx, slices.Collect(maps.Keys(owned)), nil)
	var left []ownedReservation
	for id, h := range holders {
		var over []ownedReservation
		for _, x := range owned[id] {
			switch {
			case !h.Ended && h.Agent != x.Agent && slices.Contains(h.From, x.Agent):
				n.Propose(x.ID.Shard(), []ledger.Command{&task.PassReservations{Task: id, From: x.Agent, To: h.Agent}})
			case x.Block != "" && h.hasLeft(&x.Reservation):
				left = append(left, x)
			case x.Block != "" && h.HasSteps: // it stays with the task
			case h.Ended || h.Agent != "" && h.Agent != x.Agent:
				over = append(over, x)
			case h.Agent == "":
				since, known := lost[id]
				if !known {
					since = time.Now()
				}
				if still[id] = since; time.Since(since) > n.Cfg.Timing.Failover(ownerLost) {
					over = append(over, x)
				}
			}
		}
		n.endOwned(over)
	}
	n.endBlocks(left, holders)
	return still
}

type holdersRequest struct {
	Shard uint32          `json:"shard"`
	IDs   []ledger.TaskID `json:"ids"`
	// Claimants lists, by task ID, the agents that are about to make a reservation. Their leases are pinned
	// (written to the log).
	Claimants map[string][]string `json:"claimants,omitempty"`

	Family bool `json:"family,omitempty"` // also read Parent and Suspended; since format 6
	Calls  bool `json:"calls,omitempty"`  // also read Calls; since format 6
}

// holder describes the current holder of a task.
type holder struct {
	Agent string   `json:"agent,omitempty"`
	From  []string `json:"from,omitempty"`  // previous holders that handed the task off
	Ended bool     `json:"ended,omitempty"` // the task has finished or does not exist

	HasSteps     bool   `json:"has_steps,omitempty"`
	Stopped      bool   `json:"stopped,omitempty"` // the task is rolling back, or its outcome is unknown
	Continuation uint64 `json:"continuation,omitempty"`
	StepSeq      uint32 `json:"step_seq,omitempty"`

	// Since format 6.
	MarksBlocks bool               `json:"marks_blocks,omitempty"` // it could pass an outage on to a parent; see task.MarkBlock
	OpenBlocks  []string           `json:"open_blocks,omitempty"`
	Parent      ledger.TaskID      `json:"parent,omitzero"` // set only if a step of the parent has created the task
	Suspended   bool               `json:"suspended,omitempty"`
	Calls       []task.AwaitedCall `json:"calls,omitempty"`
}

type holdersResponse struct {
	Holders []holder `json:"holders"`
}

func (n *Reserve) holdersHere(ctx context.Context, q holdersRequest) (a holdersResponse, err error) {
	m, d := n.TaskShard(q.Shard), n.LeaseTable(q.Shard)
	if m == nil {
		return a, problem.ErrNotLeader
	}
	if err := n.Barrier(ctx, q.Shard); err != nil {
		return a, err
	}
	a.Holders = make([]holder, len(q.IDs))
	var pins []ledger.Command
	for i, id := range q.IDs {
		t, found, err := m.Peek(id)
		if err != nil {
			return a, problem.Internal(err)
		}
		a.Holders[i] = progressOf(&t)
		if err := n.describeFamily(m, &q, &t, &a.Holders[i]); err != nil {
			return a, problem.Internal(err)
		}
		agent, knows := d.Holder(id)
		switch h := &a.Holders[i]; {
		case !found || t.State.Terminal():
			h.Ended = true
		case t.State == ledger.StateRunning:
			h.Agent, h.From = t.Agent, previousHolders(t.Txn, t.Epoch)
		case !knows:
			return a, problem.ErrNotLeader // the lease table is not ready yet
		default:
			if h.Agent = agent; slices.Contains(q.Claimants[id.String()], agent) {
				if pin := d.PinForReservation(id, agent, n.NowMillis()); pin != nil {
					pins = append(pins, pin)
				}
			}
		}
	}
	if ended, err := n.CommitPins(ctx, q.Shard, pins); err != nil || ended > 0 {
		return a, problem.ErrNotLeader // the retry finds the current holders
	}
	return a, nil
}

// holdersOf returns the holder of each task. It omits the tasks whose leader does not respond.
func (n *Reserve) holdersOf(ctx context.Context, ids []ledger.TaskID, claimants map[string][]string) map[ledger.TaskID]holder {
	return n.queryHolders(ctx, ids, holdersRequest{Claimants: claimants})
}

// queryHolders is holdersOf with the options of q.
func (n *Reserve) queryHolders(ctx context.Context, ids []ledger.TaskID, q holdersRequest) map[ledger.TaskID]holder {
	out := map[ledger.TaskID]holder{}
	slices.SortFunc(ids, ledger.TaskID.Compare)
	ids = slices.Compact(ids)
	for len(ids) > 0 {
		k := 1
		for k < len(ids) && k < maxReleased && ids[k].Shard() == ids[0].Shard() {
			k++
		}
		q.Shard = ids[0].Shard()
		q.IDs = ids[:k]
		if a, err := route.QueryLeader(ctx, n.Router, q.Shard, route.MethodHolders, q, n.holdersHere); err == nil && len(a.Holders) == k {
			for i, id := range q.IDs {
				out[id] = a.Holders[i]
			}
		}
		ids = ids[k:]
	}
	return out
}

// checkTasks rejects a task-bound reservation if its agent does not hold the task.
func (n *Reserve) checkTasks(ctx context.Context, list []api.NewReservation, cmds []ledger.Command, out []api.Reservation) {
	var ids []ledger.TaskID
	claimants := map[string][]string{}
	for _, c := range cmds {
		if c, ok := c.(*task.Reserve); ok && c != nil && !c.Task.IsZero() {
			ids = append(ids, c.Task)
			claimants[c.Task.String()] = append(claimants[c.Task.String()], c.Agent)
		}
	}
	if len(ids) == 0 {
		return
	}
	of := n.holdersOf(ctx, ids, claimants)
	for i := range cmds {
		c, ok := cmds[i].(*task.Reserve)
		if !ok || c.Task.IsZero() {
			continue
		}
		h, known := of[c.Task]
		switch {
		case !known:
			out[i].Error, cmds[i] = n.NoLeader(c.Task.Shard()), nil
		case h.Agent != c.Agent:
			out[i].Error, cmds[i] = problem.TaskNotHeld(c.Agent, c.Task.String()), nil
		case c.Block != "":
			c.Continuation = h.Continuation
			c.StepSeq = h.StepSeq
			if list[i].Replay {
				continue // the block has ended, so its steps cannot become stale
			}
			if err := n.enterBlock(ctx, &c.Reservation, &h); err != nil {
				out[i].Error = problem.From(err)
				cmds[i] = nil
			}
		}
	}
}
