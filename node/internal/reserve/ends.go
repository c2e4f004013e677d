package reserve

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
)

// Timings of ends.
const (
	endPause    = 200 * time.Millisecond // between two looks at what is over: each look is an entry of the log in every shard that has some
	endLong     = time.Hour              // a timer that nobody waits for
	ownerEvery  = 500 * time.Millisecond
	ownerRounds = 4                // of which in one the tasks' leaders are asked
	ownerLost   = 10 * time.Second // a task without a holder may have one that its shard's new leader does not know yet
)

// endLoop has the ledger end reservations whose time is over, in the shards led here.
func (n *Reserve) endLoop() {
	t := time.NewTimer(endLong)
	defer t.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.news:
		case <-t.C:
		}
		next, now := int64(0), n.LedgerMillis()
		for shard, m := range n.led() {
			ends := m.Reserved.Ends.Load()
			if ends != 0 && ends <= now {
				rounds := 1
				m.View(func(t *ledger.Tasks) { rounds += t.ReservationCount() / ledger.MaxEnded }) // all may be over at once
				n.Propose(shard, slices.Repeat([]ledger.Command{&ledger.ReservationsDue{}}, rounds))
			}
			if ends != 0 && (next == 0 || ends < next) {
				next = ends
			}
		}
		pause := endLong
		if next != 0 {
			pause = min(endLong, max(endPause, time.Duration(next-now)*time.Millisecond))
		}
		t.Reset(pause)
		rest := time.NewTimer(endPause) // many may change at once
		select {
		case <-n.Ctx.Done():
		case <-rest.C:
		}
		rest.Stop()
	}
}

// led calls with the task shards that this node leads.
func (n *Reserve) led() func(func(uint32, *route.TaskMachine) bool) {
	return func(yield func(uint32, *route.TaskMachine) bool) {
		for shard, r := range *n.Replicas.Of.Load() {
			if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID && !yield(shard, r.Machine) {
				return
			}
		}
	}
}

// ownerLoop ends reservations of the shards led here whose tasks their agents do not hold
// any more. Without such reservations it looks at one number a shard.
func (n *Reserve) ownerLoop() {
	lost := map[ledger.TaskID]time.Time{}
	round := 0
	n.Every(ownerEvery, func() {
		owned := ownedByTask{}
		for _, m := range n.led() {
			if m.Reserved.OfTasks.Load() > 0 {
				m.View(func(t *ledger.Tasks) {
					list, _ := t.Reservations(ledger.TaskID{}, ledger.MaxReservations, func(x *ledger.Reservation) bool { return !x.Task.IsZero() })
					for _, x := range list {
						owned[x.Task] = append(owned[x.Task], x)
					}
				})
			}
		}
		if len(owned) == 0 {
			n.owned.Store(nil)
			return
		}
		n.owned.Store(&owned)
		if round++; round%ownerRounds == 0 {
			lost = n.askOwners(owned, lost)
		}
	})
}

// TasksChanged hears what entries of the log did to tasks, on each node with a replica: an
// attempt that ends takes its reservations along at once.
func (n *Reserve) TasksChanged(events []ledger.Event) {
	owned := n.owned.Load()
	if owned == nil {
		return
	}
	for i := range events {
		e := &events[i]
		var over []ledger.TaskID
		for _, x := range (*owned)[e.ID] {
			switch h := e.Handoff; {
			case e.State.Terminal() || e.Agent == x.Agent && e.State != ledger.StateRunning:
				over = append(over, x.ID)
			case h != nil && h.State == ledger.HandoffAccepted && h.From == x.Agent && x.ID.Shard() != e.ID.Shard():
				n.Propose(x.ID.Shard(), []ledger.Command{&ledger.PassReservations{Task: e.ID, From: h.From, To: h.To}})
			}
		}
		n.endOwned(over)
	}
}

func (n *Reserve) endOwned(ids []ledger.TaskID) {
	for _, id := range ids {
		n.Propose(id.Shard(), []ledger.Command{&ledger.Unreserve{IDs: []ledger.TaskID{id}, Reason: "its task went on without the agent"}})
	}
}

// askOwners asks the tasks' leaders who holds them. lost says since when nobody does.
func (n *Reserve) askOwners(owned ownedByTask, lost map[ledger.TaskID]time.Time) (still map[ledger.TaskID]time.Time) {
	still = map[ledger.TaskID]time.Time{}
	ids := make([]ledger.TaskID, 0, len(owned))
	for id := range owned {
		ids = append(ids, id)
	}
	for id, h := range n.holdersOf(n.Ctx, ids, nil) {
		var over []ledger.TaskID
		for _, x := range owned[id] {
			switch {
			case !h.Ended && h.Agent != x.Agent && slices.Contains(h.From, x.Agent):
				n.Propose(x.ID.Shard(), []ledger.Command{&ledger.PassReservations{Task: id, From: x.Agent, To: h.Agent}})
			case h.Ended || h.Agent != "" && h.Agent != x.Agent:
				over = append(over, x.ID)
			case h.Agent == "":
				since, known := lost[id]
				if !known {
					since = time.Now()
				}
				if still[id] = since; time.Since(since) > ownerLost {
					over = append(over, x.ID)
				}
			}
		}
		n.endOwned(over)
	}
	return still
}

type holdersQuestion struct {
	Shard uint32          `json:"shard"`
	IDs   []ledger.TaskID `json:"ids"`
	// Claimants are the agents that are about to reserve, by task ID. Their leases are pinned.
	Claimants map[string][]string `json:"claimants,omitempty"`
}

// holder is who has a task.
type holder struct {
	Agent string   `json:"agent,omitempty"`
	From  []string `json:"from,omitempty"`  // who had it before, and handed it over
	Ended bool     `json:"ended,omitempty"` // or it is not there
}

type holdersAnswer struct {
	Holders []holder `json:"holders"`
}

func (n *Reserve) holdersHere(ctx context.Context, q holdersQuestion) (a holdersAnswer, err error) {
	m, d := n.TaskShard(q.Shard), n.Desk(q.Shard)
	if m == nil {
		return a, problem.ErrNotLeader
	}
	if err := n.Barrier(ctx, q.Shard); err != nil {
		return a, err
	}
	a.Holders = make([]holder, len(q.IDs))
	var pins []ledger.Command
	for i, id := range q.IDs {
		t, found, err := m.Task(id)
		if err != nil {
			return a, problem.Internal(err)
		}
		agent, knows := d.Holder(id)
		switch h := &a.Holders[i]; {
		case !found || t.State.Terminal():
			h.Ended = true
		case t.State == ledger.StateRunning:
			h.Agent, h.From = t.Agent, heirs(t.Txn, t.Epoch)
		case !knows:
			return a, problem.ErrNotLeader // it is about to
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

// holdersOf asks who has which task. What no leader says is left out.
func (n *Reserve) holdersOf(ctx context.Context, ids []ledger.TaskID, claimants map[string][]string) map[ledger.TaskID]holder {
	out := map[ledger.TaskID]holder{}
	slices.SortFunc(ids, ledger.TaskID.Compare)
	ids = slices.Compact(ids)
	for len(ids) > 0 {
		k := 1
		for k < len(ids) && k < maxReleased && ids[k].Shard() == ids[0].Shard() {
			k++
		}
		q := holdersQuestion{Shard: ids[0].Shard(), IDs: ids[:k], Claimants: claimants}
		if a, err := route.AskLeader(ctx, n.Router, q.Shard, route.MethodHolders, q, n.holdersHere); err == nil && len(a.Holders) == k {
			for i, id := range q.IDs {
				out[id] = a.Holders[i]
			}
		}
		ids = ids[k:]
	}
	return out
}

// checkTasks refuses reservations for tasks that their agents do not hold.
func (n *Reserve) checkTasks(ctx context.Context, cmds []ledger.Command, out []api.Reservation) {
	var ids []ledger.TaskID
	claimants := map[string][]string{}
	for _, c := range cmds {
		if c, ok := c.(*ledger.Reserve); ok && c != nil && !c.Task.IsZero() {
			ids = append(ids, c.Task)
			claimants[c.Task.String()] = append(claimants[c.Task.String()], c.Agent)
		}
	}
	if len(ids) == 0 {
		return
	}
	of := n.holdersOf(ctx, ids, claimants)
	for i := range cmds {
		c, ok := cmds[i].(*ledger.Reserve)
		if !ok || c.Task.IsZero() {
			continue
		}
		h, known := of[c.Task]
		switch {
		case !known:
			out[i].Error, cmds[i] = problem.NoLeader(c.Task.Shard()), nil
		case h.Agent != c.Agent:
			out[i].Error, cmds[i] = problem.TaskNotHeld(c.Agent, c.Task.String()), nil
		}
	}
}
