package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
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
	build func(i int) (ledger.Command, *task.Ruled, *api.Error)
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
	refused  map[int]string // the capability of each item that the rules have refused
}

// admit creates the tasks that pass all checks. It returns one verdict per item, or nil if the caller aborts.
func (n *Tasks) admit(ctx context.Context, a admission) []api.SubmitVerdict {
	if !a.validate() {
		return nil
	}
	shares := n.applyQuotas(ctx, &a)
	defer n.finishBatch(ctx, &a, shares)
	n.rules.ReplayStored(ctx, &a.rulings, a.replay)
	if action, ruled := a.keylessAction(); ruled != nil {
		a.verdicts[0] = n.commitWithRuling(ctx, &a, action, ruled)
	} else {
		n.rules.RecordRulings(ctx, a.rulings, a.reject)
		a.commit(a.cmds, a.verdicts)
	}
	if !a.compareFirst {
		n.replayWithoutSpace(ctx, &a)
		n.recheckReusedKeys(ctx, &a)
	}
	n.Counters.Submitted.Add(float64(a.size))
	return a.verdicts
}

// keylessAction returns the request's only item and the rules' decision on it, if it is an action without a key.
func (a *admission) keylessAction() (*task.Declare, *task.Ruled) {
	if a.size != 1 {
		return nil, nil
	}
	action, ok := a.cmds[0].(*task.Declare)
	if !ok || !action.Terms.Self || action.Spec.Key != "" || action.Terms.Approvers > 0 {
		return nil, nil
	}
	return action, a.rulings.Of(0)
}

// commitWithRuling proposes a keyless action right behind the rules' decision, which saves a round of replication.
// Only this request's verdict can start the action, and it does so only if the decision is stored.
func (n *Tasks) commitWithRuling(ctx context.Context, a *admission, action *task.Declare, ruled *task.Ruled) api.SubmitVerdict {
	results := n.Do(ctx, action.ID.Shard(), []ledger.Command{ruled, action})
	if e := rules.RecordingError(ruled, results[0]); e != nil {
		return api.SubmitVerdict{Error: e}
	}
	return a.verdict(0, action, results[1])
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
		if sealed, ok := c.(*task.Sealed); ok {
			c = sealed.Open()
		}
		s, known := spec.DeclaredSpec(c), true
		if m := n.TaskShard(spec.DeclaredID(c).Shard()); m != nil { // a lookup writes to the log
			m.View(func(t *task.Tasks) { known = t.MayHaveKey(s.Fleet, s.Key) })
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
	if c := a.cmds[i]; c != nil && (e.Code == "rule_violated" || e.Code == "compliance_refused") {
		if a.refused == nil {
			a.refused = map[int]string{}
		}
		if sealed, ok := c.(*task.Sealed); ok {
			c = sealed.Open()
		}
		s := spec.DeclaredSpec(c)
		a.refused[i] = s.Action + ":" + s.Target
	}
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

// formatCheck caches the result of the ledger format check for one request, so that a batch
// waits at most once for an upgrade to finish.
type formatCheck struct {
	checked bool
	err     error
}

// requireAffinityFormat rejects a task with affinity or a limit until every node can decode it. Call it before
// building the task's command, because even a rejected command may be sent to the shard's leader for
// comparison with a stored task.
func (n *Tasks) requireAffinityFormat(ctx context.Context, f *formatCheck, s *api.TaskSpec) *api.Error {
	if !spec.HasAffinity(s) && s.Limit == nil || n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return nil
	}
	return f.require(ctx, n.Router, ledger.Format3, "task affinity or a task limit")
}

func (f *formatCheck) require(ctx context.Context, r *route.Router, format uint8, feature string) *api.Error {
	if !f.checked {
		f.checked = true
		f.err = r.RequireFormat(ctx, format, feature)
	}
	if f.err != nil {
		return problem.From(f.err)
	}
	return nil
}
