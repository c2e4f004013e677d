package rules

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Rulings collects the rule decisions to record for one batch of tasks, each with its task's index in the batch.
type Rulings struct {
	index []int
	list  []*task.Ruled
	Asked []Asked
}

// Asked is a request that has an idempotency key and either triggered a rule or was rejected.
type Asked struct {
	I   int
	Cmd ledger.Command
}

// Add collects the decision for the batch's i-th task. A non-nil err means that the task was rejected. The
// command c is nil if the request could not be parsed.
func (r *Rulings) Add(i int, c ledger.Command, ruled *task.Ruled, err *api.Error) {
	if ruled != nil {
		r.index, r.list = append(r.index, i), append(r.list, ruled)
	}
	if c != nil && (ruled != nil || err != nil) && spec.DeclaredSpec(c).Key != "" {
		r.Asked = append(r.Asked, Asked{i, c})
	}
}

// Of returns the decision for the i-th task, or nil.
func (r *Rulings) Of(i int) *task.Ruled {
	if k := slices.Index(r.index, i); k >= 0 {
		return r.list[k]
	}
	return nil
}

// drop discards the decision for the i-th task, because rules do not apply to a repeated request.
func (r *Rulings) drop(i int) {
	if k := slices.Index(r.index, i); k >= 0 {
		r.index, r.list = slices.Delete(r.index, k, k+1), slices.Delete(r.list, k, k+1)
	}
}

// Withdraw discards the decision for the i-th task, which another check has rejected. If its key may be in use,
// ReplayStored still looks the key up.
func (r *Rulings) Withdraw(i int, c ledger.Command, keyInUse bool) {
	r.drop(i)
	if r.Asked = slices.DeleteFunc(r.Asked, func(x Asked) bool { return x.I == i }); keyInUse {
		r.Asked = append(r.Asked, Asked{i, c})
	}
}

// ReplayStored looks up the idempotency keys in r.Asked. Rules apply only to new requests, so a rule change
// never alters the response to a repeated request. ReplayStored passes each stored outcome, or the lookup
// error, to the callback found.
func (n *Rules) ReplayStored(ctx context.Context, r *Rulings, found func(i int, c ledger.Command, a route.CommandResult)) {
	byShard := map[uint32][]Asked{}
	for _, x := range r.Asked {
		shard := spec.DeclaredID(x.Cmd).Shard()
		byShard[shard] = append(byShard[shard], x)
	}
	for shard, list := range byShard {
		cmds := make([]ledger.Command, len(list))
		for k, x := range list {
			s := spec.DeclaredSpec(x.Cmd)
			c := &task.Recall{Fleet: s.Fleet, Key: s.Key, RequestHash: spec.DeclaredHash(x.Cmd)}
			if d, ok := x.Cmd.(*task.Declare); ok && d.Terms.Self {
				c.Agent, c.Node, c.Instance = d.Agent, d.Node, d.Instance
			}
			cmds[k] = c
			if customer := s.Customer(); customer != "" {
				cmds[k] = &task.RecallForCustomer{Recall: *c, Customer: customer}
			}
		}
		for k, a := range n.Do(ctx, shard, cmds) {
			if a.Err == nil && a.Outcome.Code == ledger.NotFound {
				continue
			}
			r.drop(list[k].I)
			found(list[k].I, list[k].Cmd, a)
		}
	}
}

// RecordRulings writes the rule decisions to the audit log. Call it before proposing the tasks. If a record
// cannot be written, it invokes the callback failed, and the caller must fail that request.
func (n *Rules) RecordRulings(ctx context.Context, r Rulings, failed func(i int, err *api.Error)) {
	byShard := map[uint32][]int{}
	for k, c := range r.list {
		byShard[c.ID.Shard()] = append(byShard[c.ID.Shard()], k)
	}
	for shard, ks := range byShard {
		cmds := make([]ledger.Command, len(ks))
		for j, k := range ks {
			cmds[j] = r.list[k]
		}
		for j, a := range n.Do(ctx, shard, cmds) {
			if e := RecordingError(r.list[ks[j]], a); e != nil {
				failed(r.index[ks[j]], e)
			}
		}
	}
}

// RecordingError returns the reason that a decision was not written to the audit log, or nil.
func RecordingError(c *task.Ruled, a route.CommandResult) *api.Error {
	switch {
	case a.Err != nil:
		return problem.From(a.Err)
	case a.Outcome.Code != ledger.OK:
		return problem.Refused(a.Outcome, c.ID)
	}
	return nil
}

// Reused is a request whose idempotency key is already used by another task, which the ID field identifies.
type Reused struct {
	Asked
	ID ledger.TaskID
}

// ReusedKey appends a batch's i-th request to list if e reports a reused idempotency key. If cmd is nil,
// ReusedKey takes the command from r.Asked.
func (r *Rulings) ReusedKey(list []Reused, i int, cmd ledger.Command, e *api.Error) []Reused {
	if e == nil || e.Code != ledger.KeyReused.String() {
		return list
	}
	for _, x := range r.Asked {
		if cmd == nil && x.I == i {
			cmd = x.Cmd
		}
	}
	if id, err := ledger.ParseTaskID(e.Task); err == nil && cmd != nil {
		list = append(list, Reused{Asked{i, cmd}, id})
	}
	return list
}
