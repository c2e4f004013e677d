package tasks

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	// MaxCancel is the maximum number of tasks that one call cancels, about a second of work.
	MaxCancel = 10_000
	// cancelRounds limits how often one call rescans for newly submitted tasks.
	cancelRounds = 10
	maxInDoubt   = 100 // tasks in doubt listed in a response
)

// relatedRequest requests a page of unfinished tasks from a shard's leader.
type relatedRequest struct {
	Shard uint32        `json:"shard"`
	Of    task.KinOf    `json:"of"`
	After ledger.TaskID `json:"after"`

	Messages *messageSearch `json:"messages,omitempty"` // since format 6: requests unread messages instead
}

type relatedResponse struct {
	List []task.Kin    `json:"list,omitempty"`
	Next ledger.TaskID `json:"next"`
	More bool          `json:"more,omitempty"`

	Messages []task.FoundMessage `json:"messages,omitempty"`
	NextKey  task.KeyHash        `json:"next_key,omitzero"`
}

func (n *Tasks) relatedLocal(ctx context.Context, q relatedRequest) (a relatedResponse, err error) {
	m, err := n.CurrentShard(ctx, q.Shard)
	if err != nil {
		return a, err
	}
	if x := q.Messages; x != nil {
		m.View(func(t *task.Tasks) { a.Messages, a.NextKey, err = t.FindMessages(x.search(), x.ByMillis, x.After) })
		return a, err
	}
	m.View(func(t *task.Tasks) { a.List, a.Next, a.More, err = t.ScanKin(q.Of, q.After) })
	return a, err
}

// relatedTasks returns the unfinished tasks in all shards for which the callback returns true.
func (n *Tasks) relatedTasks(ctx context.Context, of task.KinOf, mine func(*task.Kin) (bool, error)) (list []task.Kin, err error) {
	for shard := uint32(1); shard < n.Shards(); shard++ {
		q := relatedRequest{Shard: shard, Of: of}
		for more := true; more; {
			a, err := route.OnLeader(ctx, n.Router, shard, route.MethodRelatedTasks, q, n.relatedLocal)
			if err != nil {
				return nil, err
			}
			for i := range a.List {
				ok, err := mine(&a.List[i])
				if err != nil {
					return nil, err
				}
				if ok {
					list = append(list, a.List[i])
				}
			}
			q.After, more = a.Next, a.More
		}
	}
	return list, nil
}

// CancelSession cancels the unfinished tasks of a session.
func (n *Tasks) CancelSession(ctx context.Context, session string, r api.SessionCancel) (api.Cancelled, error) {
	r.FleetID = cmp.Or(r.FleetID, api.DefaultFleet)
	if session == "" {
		return api.Cancelled{}, problem.Invalid("session_id is required")
	}
	if e := spec.CheckNames("session_id or fleet_id", session, r.FleetID); e != nil {
		return api.Cancelled{}, e
	}
	return n.cancelMany(ctx, task.KinOf{Fleet: r.FleetID, Session: session}, r.By, r.Reason, func(*task.Kin) (bool, error) { return true, nil })
}

// CancelTree cancels a task and all its descendants, including those whose parents have finished.
func (n *Tasks) CancelTree(ctx context.Context, id, reason string) (api.Cancelled, error) {
	caller := api.CallerOf(ctx)
	root, err := n.TaskID(id)
	if err != nil {
		return api.Cancelled{}, err
	}
	t, err := n.readTask(ctx, root)
	if err != nil {
		return api.Cancelled{}, err
	}
	own := 0
	if !isTerminal(t.State) {
		if t, err = n.Cancel(ctx, id, reason); err != nil && problem.From(err).Code != "bad_state" {
			return api.Cancelled{}, err
		}
		if own = 1; t.State != "cancelled" {
			own = 0
		}
	}
	below := map[ledger.TaskID]bool{root: true} // caches whether a task is in the tree
	out, err := n.cancelMany(ctx, task.KinOf{}, caller.Name, reason, func(k *task.Kin) (bool, error) {
		if in, err := n.inTree(ctx, below, k.Parent); !in || err != nil || !caller.Confined() {
			return in, err
		}
		fleet, err := n.FleetOf(ctx, k.ID.String()) // an administrator may have linked another fleet's task
		return err == nil && caller.Sees(fleet), err
	})
	out.Cancelled += own
	return out, err
}

// inTree reports whether the task id is in the tree being cancelled. It caches the result in the given map
// for every ancestor that it visits. The search stops at a deleted task.
func (n *Tasks) inTree(ctx context.Context, below map[ledger.TaskID]bool, id ledger.TaskID) (yes bool, err error) {
	var path []ledger.TaskID
	for !id.IsZero() {
		known := false
		if yes, known = below[id]; known {
			break
		}
		below[id] = false // guards against cycles
		path = append(path, id)
		t, err := n.readTask(api.WithStale(ctx), id)
		if err != nil && problem.From(err).Code == "task_not_found" { // the local replica may be behind
			t, err = n.readTask(ctx, id)
		}
		switch {
		case err != nil && problem.From(err).Code != "task_not_found":
			return false, err
		case err != nil || t.ParentTaskID == "" || t.Role != "":
			id = ledger.TaskID{}
			continue
		}
		if id, err = ledger.ParseTaskID(t.ParentTaskID); err != nil {
			return false, problem.Internal(err)
		}
	}
	for _, p := range path {
		below[p] = yes
	}
	return yes, nil
}

// cancelMany cancels matching unfinished tasks until none remain or it has cancelled MaxCancel tasks. Unlike a bulk
// operation it has no cutoff: a session or tree stops only if the tasks that it submits meanwhile are cancelled too.
func (n *Tasks) cancelMany(ctx context.Context, of task.KinOf, by, reason string, mine func(*task.Kin) (bool, error)) (out api.Cancelled, err error) {
	if e := spec.CheckBy(by); e != nil {
		return out, e
	}
	for range cancelRounds {
		list, err := n.relatedTasks(ctx, of, mine)
		if err != nil {
			return out, err
		}
		out.InDoubt = nil
		open := list[:0]
		for _, k := range list {
			switch {
			case k.Role != task.RoleNone:
			case k.State != ledger.StateUnknown && k.State != ledger.StateRollingBack:
				open = append(open, k)
			case len(out.InDoubt) < maxInDoubt:
				out.InDoubt = append(out.InDoubt, k.ID.String())
			}
		}
		if len(open) == 0 {
			return out, nil
		}
		for _, wave := range waves(open) {
			if room := MaxCancel - out.Cancelled; len(wave) > room {
				wave, out.More = wave[:room], true
			}
			done, err := n.cancelAll(ctx, wave, by, reason)
			if out.Cancelled += done; err != nil || out.More {
				return out, err
			}
		}
	}
	out.More = true // tasks are submitted as fast as they are cancelled
	return out, nil
}

// waves groups tasks in cancellation order: dependents before their dependencies. Otherwise the
// dependents would fail, which could trigger a session rollback.
func waves(list []task.Kin) (out [][]ledger.TaskID) {
	at := make(map[ledger.TaskID]int, len(list)) // wave index: the length of the longest chain of dependents
	waiting := map[ledger.TaskID]int{}           // number of dependents not yet placed
	byID := make(map[ledger.TaskID]*task.Kin, len(list))
	for i := range list {
		byID[list[i].ID] = &list[i]
	}
	for i := range list {
		for _, on := range list[i].After {
			waiting[on]++
		}
	}
	var next []ledger.TaskID
	for i := range list {
		if waiting[list[i].ID] == 0 {
			next = append(next, list[i].ID)
		}
	}
	for ; len(next) > 0; next = next[1:] {
		id := next[0]
		if at[id] == len(out) {
			out = append(out, nil)
		}
		out[at[id]] = append(out[at[id]], id)
		for _, on := range byID[id].After {
			if waiting[on]--; byID[on] != nil {
				at[on] = max(at[on], at[id]+1)
				if waiting[on] == 0 {
					next = append(next, on)
				}
			}
		}
	}
	return out
}

// cancelAll cancels tasks in batches of MaxSubmit and returns how many it cancelled. The other tasks had
// already finished or are in doubt.
func (n *Tasks) cancelAll(ctx context.Context, ids []ledger.TaskID, by, reason string) (done int, err error) {
	for part := range slices.Chunk(ids, MaxSubmit) {
		cmds := make([]ledger.Command, len(part))
		for i, id := range part {
			cmds[i] = &task.Cancel{ID: id, By: by, Reason: spec.SanitizeText(reason)}
		}
		var mu sync.Mutex
		n.Decide(ctx, cmds, func(i int) uint32 { return part[i].Shard() }, func(_ int, a route.CommandResult) {
			mu.Lock()
			defer mu.Unlock()
			if a.Err != nil {
				err = problem.From(a.Err)
			} else if a.Outcome.State == ledger.StateCancelled && !a.Outcome.Replayed {
				done++
			}
		})
		if err != nil {
			return done, err
		}
	}
	return done, nil
}
