package tasks

// Clients, schedules, agents that declare an action and steps that create a child all create tasks. A check that one
// of them skipped would be a way around it, so they all call admit, and differ only in the fields of an admission.
//
// Invariants:
//   - Checks, rules and quotas apply only to new requests. A request that they reject is still replayed if its
//     idempotency key belongs to an equivalent stored task.
//   - A rule's decision is in the audit log before its task is proposed. None is recorded for a request that a
//     quota rejects, or for a repeated one.
//   - An item that is rejected or replayed has no command, and does not affect the others unless the caller aborts.
//   - Every share taken from a quota is reported as used, unused or unknown.

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// admission is a request to create tasks. Its functions take the index of an item.
type admission struct {
	operation string // names the request in the log of denials
	size      int
	fleet     func(i int) string
	// build validates an item and evaluates the rules; see checkedCommand.
	build func(i int) (ledger.Command, *ledger.Ruled, *api.Error)
	// aborts, if set, reports whether an error of build ends the request before anything is stored.
	aborts func(i int, c ledger.Command, e *api.Error) bool
	// verdict interprets the ledger's outcome for an item whose key is in use.
	verdict func(i int, c ledger.Command, a route.CommandResult) api.SubmitVerdict
	// commit proposes the commands that are not nil, and sets their verdicts.
	commit func(cmds []ledger.Command, verdicts []api.SubmitVerdict)
	// compareFirst is for a commit that has no outcome per item. Every key is then looked up beforehand, and
	// verdict must compare the requests whose digests differ.
	compareFirst bool

	// Set by admit.
	cmds     []ledger.Command
	verdicts []api.SubmitVerdict
	rulings  rules.Rulings
}

// admit creates the tasks that pass all checks. It returns one verdict per item, or nil if the caller aborts.
func (n *Tasks) admit(ctx context.Context, a admission) []api.SubmitVerdict {
	if !a.validate() {
		return nil
	}
	shares := n.applyQuotas(ctx, &a)
	defer n.finishBatch(ctx, &a, shares)
	n.rules.ReplayStored(ctx, &a.rulings, a.replay)
	n.rules.RecordRulings(ctx, a.rulings, a.reject)
	a.commit(a.cmds, a.verdicts)
	if !a.compareFirst {
		n.replayWithoutSpace(ctx, &a)
		n.recheckReusedKeys(ctx, &a)
	}
	n.Counters.Submitted.Add(float64(a.size))
	return a.verdicts
}

// replayWithoutSpace looks up the keys of the items that were rejected for lack of disk space or memory, because a
// repeated request needs neither.
func (n *Tasks) replayWithoutSpace(ctx context.Context, a *admission) {
	var repeats rules.Rulings
	for i, c := range a.cmds {
		e := a.verdicts[i].Error
		if c == nil || !route.LacksSpace(e) {
			continue
		}
		if sealed, ok := c.(*ledger.Sealed); ok {
			c = sealed.Open()
		}
		s, known := spec.DeclaredSpec(c), true
		if m := n.TaskShard(spec.DeclaredID(c).Shard()); m != nil { // a lookup writes to the log
			m.View(func(t *ledger.Tasks) { known = t.MayHaveKey(s.Fleet, s.Key) })
		}
		if known {
			repeats.Add(i, c, nil, e)
		}
	}
	if len(repeats.Asked) > 0 {
		a.rulings.Asked = append(a.rulings.Asked, repeats.Asked...) // for recheckReusedKeys
		n.rules.ReplayStored(ctx, &repeats, a.replay)
	}
}

// validate builds the commands and collects the rules' decisions. It returns false if the caller aborts.
func (a *admission) validate() bool {
	a.cmds, a.verdicts = make([]ledger.Command, a.size), make([]api.SubmitVerdict, a.size)
	for i := range a.size {
		c, ruled, err := a.build(i)
		a.cmds[i] = c
		a.rulings.Add(i, c, ruled, err)
		switch {
		case err != nil && a.aborts != nil && a.aborts(i, c, err):
			return false
		case err != nil:
			a.reject(i, err)
		case a.compareFirst && ruled == nil && spec.DeclaredSpec(c).Key != "": // Add has listed the other keys
			a.rulings.Asked = append(a.rulings.Asked, rules.Asked{I: i, Cmd: c})
		}
	}
	return true
}

func (a *admission) reject(i int, e *api.Error) {
	a.verdicts[i].Error, a.cmds[i] = e, nil
}

// replay sets the verdict of an item whose key is in use, and withdraws its command.
func (a *admission) replay(i int, c ledger.Command, r route.CommandResult) {
	a.verdicts[i], a.cmds[i] = a.verdict(i, c, r), nil
}

// shardsOf returns the function that routes cmds in [route.Router.Decide].
func shardsOf(cmds []ledger.Command) func(i int) uint32 {
	return func(i int) uint32 { return spec.DeclaredID(cmds[i]).Shard() }
}

// affinityFormat caches the result of the ledger format check for one request, so that a batch
// waits at most once for an upgrade to finish.
type affinityFormat struct {
	checked bool
	err     error
}

// requireAffinityFormat rejects a task with affinity or a limit until every node can decode it. Call it before
// building the task's command, because even a rejected command may be sent to the shard's leader for
// comparison with a stored task.
func (n *Tasks) requireAffinityFormat(ctx context.Context, f *affinityFormat, s *api.TaskSpec) *api.Error {
	if !spec.HasAffinity(s) && s.Limit == nil || n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return nil
	}
	if !f.checked {
		f.checked, f.err = true, n.RequireFormat(ctx, ledger.Format3, "task affinity or a task limit")
	}
	if f.err != nil {
		return problem.From(f.err)
	}
	return nil
}
