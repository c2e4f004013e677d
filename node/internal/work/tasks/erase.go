package tasks

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Erase deletes the payloads of a finished task and of the tasks that were created from it, together with their
// logs, messages and notes. Each node then removes the text from its files. Erase is safe to repeat, and a repeat
// finishes the work of a call that failed. For a topmost task in the other cluster of a link, it erases the copies here.
func (n *Tasks) Erase(ctx context.Context, id, reason string) (api.Task, error) {
	t, missing := n.eraseLocal(ctx, id, reason)
	if !isNotFound(missing) || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		return t, missing
	}
	copies, _, err := n.createdFrom(ctx, []ledger.TaskID{RemoteSource(id, false), RemoteSource(id, true)})
	copies = slices.DeleteFunc(copies, func(q derivedRequest) bool { return q.hidden != nil })
	if len(copies) == 0 {
		return t, cmp.Or(err, missing)
	}
	for _, copied := range copies { // one that must wait does not delay the others
		if _, failed := n.eraseLocal(ctx, copied.ID.String(), reason); !isNotFound(failed) {
			err = cmp.Or(err, failed)
		}
	}
	if err != nil {
		return t, err
	}
	t.TaskID = id
	t.Erased = true
	return t, nil
}

// eraseLocal implements Erase for a task of this cluster.
func (n *Tasks) eraseLocal(ctx context.Context, id, reason string) (api.Task, error) {
	tid, by, err := n.taskAndCaller(ctx, id)
	if err != nil {
		return api.Task{}, err
	}
	whole := n.FormatOf(spec.ControlShard) >= ledger.Format3 // older releases lack the RPC and the command
	family := []ledger.TaskID{tid}
	var remains *api.Error
	if whole {
		if family, remains, err = n.family(ctx, tid); err != nil {
			return api.Task{}, err
		}
	}
	withRoot := "with task " + tid.String()
	byShard := map[uint32][]ledger.Command{}
	for _, id := range family[1:] {
		byShard[id.Shard()] = append(byShard[id.Shard()], &task.Erase{ID: id, By: by, Reason: withRoot})
	}
	root := &task.Erase{ID: tid, By: by, Reason: spec.SanitizeText(reason)}
	_, missing := n.Commit(ctx, tid.Shard(), root, func(o ledger.Outcome) *api.Error { return problem.Refused(o, tid) })
	if missing != nil && !isNotFound(missing) { // retention may have deleted the task, but not its copies
		return api.Task{}, missing
	}
	n.forgetOutput(family)
	for shard := uint32(1); whole && shard < n.Shards(); shard++ {
		for ids := range slices.Chunk(family, task.MaxErased) {
			byShard[shard] = append(byShard[shard], &task.EraseCopies{Tasks: ids})
		}
		if err := n.commitErasures(ctx, shard, byShard[shard]); err != nil {
			return api.Task{}, err
		}
	}
	if remains != nil {
		return api.Task{}, remains
	}
	t, err := n.readTask(ctx, tid)
	if (missing == nil || len(family) > 1) && isNotFound(err) { // retention had left only its notes or descendants
		t, err = api.Task{TaskID: id}, nil
		t.Erased = true
	}
	return t, err
}

// erasable is like [ops.TaskVisible], but finds the fleet of a deleted task in the audit log.
func erasable(ctx context.Context, t *ops.Table, id string) error {
	return ops.Visible(ctx, t, id, problem.NoTask, func(n *Tasks) (string, error) {
		fleet, missing := n.FleetOf(ctx, id)
		if !isNotFound(missing) {
			return fleet, missing
		}
		r, err := n.audit.Submission(ctx, id)
		if r == nil {
			return "", cmp.Or(err, missing)
		}
		return r.FleetID, nil
	})
}

func isNotFound(err error) bool {
	e := problem.FromOrNil(err)
	return e != nil && e.Code == "task_not_found"
}

func (n *Tasks) commitErasures(ctx context.Context, shard uint32, cmds []ledger.Command) error {
	for batch := range slices.Chunk(cmds, api.MaxPage) {
		for _, r := range n.Do(ctx, shard, batch) {
			if r.Err != nil {
				return r.Err
			}
			if o := r.Outcome; o.Code != ledger.OK && o.Code != ledger.NotFound {
				return problem.Refused(o, o.ID)
			}
		}
	}
	return nil
}

// family returns a task followed by all tasks that were created from it. It fails if one of those has not finished.
// The audit log links tasks that retention has deleted. The stored tasks link those whose records were archived or
// predate format 4. Of the fleets that the caller may not access, it includes only the family's own steps, hooks, forks
// and copies. remains reports the data that outlives the family's erasure: another descendant there, or a key's state
// or message, or an outcome that a link has not reported. The family includes the finished carriers of a link's copies.
func (n *Tasks) family(ctx context.Context, root ledger.TaskID) (family []ledger.TaskID, remains *api.Error, _ error) {
	seen := map[ledger.TaskID]bool{}
	var messages []task.MessagePlace
	ancestors := n.retentionPolicy().ancestors
	closes := closeWait{tasks: n}
	for level := []derivedRequest{{ID: root}}; len(level) > 0; {
		var origins []ledger.TaskID
		var linked []derivedRequest
		for _, q := range level {
			if seen[q.ID] {
				continue
			}
			if q.hidden != nil && !slices.Contains(family, q.hidden.owner()) { // its descendants may be in the caller's fleet again
				if q.hidden.hasPayloads {
					remains = problem.ErasedInPart(root.String())
				}
				seen[q.ID] = true
				origins = append(origins, q.ID)
				continue
			}
			a, err := n.derivedFrom(ctx, q, q.ID != root)
			switch {
			case err != nil:
				return nil, nil, err
			case a.Foreign:
				continue
			case a.Unfinished && q.ID == root: // the ledger explains the rejection
				return []ledger.TaskID{root}, nil, nil
			case a.Unfinished:
				return nil, nil, problem.Refused(ledger.Outcome{Code: ledger.BadState, State: a.State}, q.ID).
					WithHint("it was created from task %s and is erased with it; wait until it finishes, or cancel it", root)
			case ancestors.anyUnfinished(a.UndoCallers, a.CompletedMillis):
				return nil, nil, errUndoOwed(q.ID, a.UndoCallers[0])
			}
			for _, id := range a.Carriers {
				closes.await(ctx, id)
			}
			carriers, unreported, err := n.finishedCarriers(ctx, q.ID, a.Carriers)
			if err != nil {
				return nil, nil, err
			}
			family = append(append(family, q.ID), carriers...)
			remains = cmp.Or(remains, unreported)
			if remains == nil && a.RemainingKey != nil {
				remains = keyRemains(root, a.RemainingKey, "the state that its runs wrote")
			}
			if a.State == 0 && !q.Parent.IsZero() { // it was deleted and may be foreign, so spare its descendants
				continue
			}
			seen[q.ID] = true
			origins = append(append(origins, q.ID), a.Sources...)
			for _, id := range slices.Concat(a.Hooks, a.Created) {
				linked = append(linked, derivedRequest{ID: id})
			}
			for _, id := range a.Children {
				linked = append(linked, derivedRequest{ID: id, Parent: q.ID})
			}
		}
		if slices.Contains(origins, root) { // a copy in another cluster may have sent tasks back
			origins = append(origins, RemoteSource(root.String(), true))
		}
		recorded, sent, err := n.createdFrom(ctx, origins)
		if err != nil {
			return nil, nil, err
		}
		level = append(recorded, linked...)
		messages = append(messages, sent...)
	}
	return family, cmp.Or(remains, messageRemains(ctx, family, messages)), nil
}

// derivedFrom asks a task's shard for the tasks that were created from it. With mayCancel, it first ends an unused
// request for a tool call, which would block the erasure.
func (n *Tasks) derivedFrom(ctx context.Context, q derivedRequest, mayCancel bool) (derivedResponse, error) {
	a, err := route.OnLeader(ctx, n.Router, q.ID.Shard(), route.MethodDerived, q, n.derivedHere)
	if err != nil || !a.Unfinished || !mayCancel {
		return a, err
	}
	t, err := n.readTask(ctx, q.ID)
	if err != nil {
		return a, err
	}
	if cancelled, err := n.CancelUnusedToolRequest(ctx, &t); !cancelled {
		return a, err
	}
	return n.derivedFrom(ctx, q, false)
}

// errUndoOwed refuses to erase a completed task whose undo steps an unfinished workflow may run.
func errUndoOwed(id, caller ledger.TaskID) *api.Error {
	e := problem.Refused(ledger.Outcome{Code: ledger.BadState, State: ledger.StateCompleted}, id)
	e.Detail = "task " + id.String() + " has undo steps, and its workflow may still need them for a rollback"
	return e.WithHint("wait until its workflow has finished, or cancel the workflow; see `quorate task why %s`", caller)
}

// messageRemains returns an error if one of the messages that a family has sent is stored outside it.
func messageRemains(ctx context.Context, family []ledger.TaskID, sent []task.MessagePlace) *api.Error {
	caller := api.CallerOf(ctx)
	for _, m := range sent {
		switch {
		case slices.Contains(family, m.Run):
		case !caller.Sees(m.Key.Fleet):
			return problem.ErasedInPart(family[0].String())
		case m.Key.Key == "":
			return problem.KeyStateRemains.Errorf("task %s was erased, but run %s keeps a message from it", family[0], m.Run).
				WithHint("run `quorate ledger erase %s --reason REASON`, and repeat this erasure", m.Run)
		default:
			return keyRemains(family[0], &m.Key, "data from a message that it sent")
		}
	}
	return nil
}

func keyRemains(root ledger.TaskID, k *task.KeyRef, data string) *api.Error {
	return problem.KeyStateRemains.Errorf("task %s was erased, but key %q of %s keeps %s", root, k.Key, k.Capability, data).
		WithHint("to erase the key with all its runs, run `quorate keyed delete --erase%s -- %s %s`, and repeat this erasure",
			advice.Flag("fleet", k.Fleet), advice.Quote(k.Capability), advice.Quote(k.Key))
}

// maxOrigins limits the tasks that one request looks up in the audit log.
const maxOrigins = 256

// createdFrom searches the audit log of every task shard for the tasks that were created from origins, and for
// their remaining messages.
func (n *Tasks) createdFrom(ctx context.Context, origins []ledger.TaskID) (found []derivedRequest, sent []task.MessagePlace, _ error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format4 {
		return nil, nil, nil
	}
	for shard := uint32(1); shard < n.Shards(); shard++ {
		for ids := range slices.Chunk(origins, maxOrigins) {
			a, err := route.OnLeader(ctx, n.Router, shard, route.MethodDerived, derivedRequest{Shard: shard, Origins: ids}, n.derivedHere)
			if err != nil {
				return nil, nil, err
			}
			sent = append(sent, a.Messages...)
			for _, id := range a.Created {
				hidden, err := n.hiddenOrigin(ctx, id)
				if err != nil {
					return nil, nil, err
				}
				found = append(found, derivedRequest{ID: id, hidden: hidden})
			}
		}
	}
	return found, sent, nil
}

// hiddenOrigin returns the origin of a stored or deleted task, or nil if the caller may access its fleet.
func (n *Tasks) hiddenOrigin(ctx context.Context, id ledger.TaskID) (*origin, error) {
	caller := api.CallerOf(ctx)
	if !caller.Confined() {
		return nil, nil
	}
	o, err := n.recordedOrigin(ctx, id)
	if o.fleet != "" && caller.Sees(o.fleet) {
		return nil, err
	}
	return &o, err
}

// derivedRequest asks a shard's leader for the tasks that were created from a task.
type derivedRequest struct {
	ID     ledger.TaskID `json:"id,omitzero"`
	Parent ledger.TaskID `json:"parent,omitzero"` // the task whose step refers to it
	hidden *origin       // set if the task is in a fleet that the caller may not access

	Upward bool `json:"upward,omitempty"` // asks only for State and Above; since format 6

	// Since format 4, these fields can replace ID, to search a shard's audit log.
	Shard   uint32          `json:"shard,omitempty"`
	Origins []ledger.TaskID `json:"origins,omitempty"`
}

type derivedResponse struct {
	Foreign      bool            `json:"foreign,omitempty"` // Parent did not create the task, but found it by its idempotency key
	Unfinished   bool            `json:"unfinished,omitempty"`
	State        ledger.State    `json:"state,omitempty"`
	Hooks        []ledger.TaskID `json:"hooks,omitempty"`
	Children     []ledger.TaskID `json:"children,omitempty"`
	Created      []ledger.TaskID `json:"created,omitempty"`       // the forks of ID, or the tasks created from Origins
	RemainingKey *task.KeyRef    `json:"remaining_key,omitempty"` // the key of a run, if it has a state or published values

	Messages []task.MessagePlace `json:"messages,omitempty"` // the remaining messages from Origins to busy keys

	Carriers []ledger.TaskID `json:"carriers,omitempty"` // of a link's copy: its first carrier, and then all tasks that share it
	Sources  []ledger.TaskID `json:"sources,omitempty"`  // of a topmost task's copy: the source of its descendants' copies

	EmptyOutcome bool `json:"empty_outcome,omitempty"` // of an open carrier: its copy has completed without a result

	Above ledger.TaskID `json:"above,omitzero"` // the task or remote source with which ID is erased

	UndoCallers     []ledger.TaskID `json:"undo_callers,omitempty"` // the tasks whose rollback would run its undo steps
	CompletedMillis int64           `json:"completed_millis,omitempty"`
}

func (n *Tasks) derivedHere(ctx context.Context, q derivedRequest) (a derivedResponse, err error) {
	m, err := n.CurrentShard(ctx, cmp.Or(q.Shard, q.ID.Shard()))
	if err != nil {
		return a, err
	}
	if len(q.Origins) > 0 {
		return n.searchOrigins(ctx, m, q)
	}
	if q.Upward {
		return n.aboveHere(m, q.ID)
	}
	now := n.LedgerMillis()
	m.View(func(l *task.Tasks) {
		var t task.Task
		var found bool
		if t, found, err = l.Peek(q.ID); !found || err != nil {
			return
		}
		a.State, a.Unfinished = t.State, !t.State.Terminal()
		if a.Foreign = !q.Parent.IsZero() && (t.Spec.Parent != q.Parent || !t.Steps.Owned); !a.Foreign && !a.Unfinished {
			a.Hooks, a.Children, err = l.Derived(q.ID)
		}
		a.Created = t.Steps.Forks()
		a.describeCopy(&t)
		if t.State == ledger.StateCompleted && t.Steps.Owned && t.Steps.Undos > 0 && !t.Erased {
			a.UndoCallers, a.CompletedMillis = append(t.Steps.Callers(), t.Spec.Parent), t.CompletedMillis
		}
		if err == nil && a.Unfinished && t.Spec.Action == api.CarrierAction {
			a.EmptyOutcome, err = hasEmptyOutcome(l, q.ID)
		}
		if err == nil {
			a.RemainingKey, err = l.RemainingKey(q.ID, now)
		}
	})
	return a, err
}

func (n *Tasks) searchOrigins(ctx context.Context, m *route.TaskMachine, q derivedRequest) (a derivedResponse, err error) {
	var sends []*ledger.Record
	a.Created, sends, err = n.audit.CreatedFrom(ctx, q.Shard, q.Origins)
	now := n.LedgerMillis()
	for i := 0; i < len(sends) && err == nil; i++ {
		var place *task.MessagePlace
		m.View(func(l *task.Tasks) { place, err = l.RemainingMessage(sends[i], now) })
		if place != nil {
			a.Messages = append(a.Messages, *place)
		}
	}
	return a, err
}
