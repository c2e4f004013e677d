package tasks

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/internal/rules"
	"github.com/quorate/quorate/node/internal/spec"
)

// What is asked for again under its key is known by its digest. Where that
// differs, the shard's leader compares what the two mean: the members of JSON
// objects in another order, a delay or a deadline that counts from now. If they
// mean the same, the task is asked for by the digest that it was stored with.

// meansRequest asks whether a task is what a command asks for.
type meansRequest struct {
	ID      ledger.TaskID `json:"id"`
	Command []byte        `json:"command"` // a Submit or Declare
}

type meansAnswer struct {
	Same    bool   `json:"same,omitempty"`
	Digest  []byte `json:"digest,omitempty"`  // the task's
	Differs string `json:"differs,omitempty"` // which field does
	More    bool   `json:"more,omitempty"`    // the command says what is run, of which the task says nothing yet
}

// durationSlack is how much two delays, or two deadlines, may differ that are
// counted from when their requests came: a client counts from when it began to ask,
// and asks for 10 s unless told otherwise.
const durationSlack = 30 * time.Second

func (n *Tasks) meansHere(ctx context.Context, q meansRequest) (meansAnswer, error) {
	m := n.TaskShard(q.ID.Shard())
	if m == nil {
		return meansAnswer{}, problem.ErrNotLeader
	}
	if err := n.Barrier(ctx, q.ID.Shard()); err != nil {
		return meansAnswer{}, err
	}
	c, err := ledger.DecodeCommand(q.Command)
	if err != nil {
		return meansAnswer{}, problem.Internal(err)
	}
	t, evicted, err := taskOrTombstone(m, q.ID)
	if err != nil {
		return meansAnswer{}, err
	}
	if evicted {
		differs := differingFromTombstone(&t, c)
		return meansAnswer{Same: differs == "", Digest: t.RequestHash[:], Differs: differs}, nil
	}
	differs := differing(&t.Task, c)
	_, said := api.PerformanceIn(t.Spec.Context)
	return meansAnswer{Same: differs == "", Digest: t.RequestHash[:], Differs: differs, More: differs == theCommand && !said}, nil
}

const theCommand = "the command"

// differing names the field in which a task is not what a command asks for; empty:
// it is.
func differing(t *ledger.Task, c ledger.Command) string {
	asked, had := spec.DeclaredSpec(c), &t.Spec
	var terms, was ledger.Terms
	if d, ok := c.(*ledger.Declare); ok {
		terms = d.Terms
	}
	if t.Txn != nil {
		was = t.Txn.Terms
	}
	now := spec.DeclaredID(c).Millis()
	for _, f := range []struct {
		name string
		same bool
	}{
		{"fleet_id", had.Fleet == asked.Fleet},
		{"action", had.Action == asked.Action},
		{"target", had.Target == asked.Target},
		{"who performs it", was.Self == terms.Self},
		{"input", text.Same(had.Input, asked.Input)},
		{"context", text.Same(unperformed(had.Context), unperformed(asked.Context))},
		{"description", had.Description == asked.Description},
		{"session_id", had.Session == asked.Session},
		{"parent_task_id", had.Parent == asked.Parent},
		{"priority", had.Priority == asked.Priority},
		{"guarantee", sameLevel(had, &was, asked, &terms)},
		{"retry_policy", had.Retry == asked.Retry},
		{"lease_seconds", had.LeaseMillis == asked.LeaseMillis},
		{"attempt_timeout_seconds", was.AttemptMillis == terms.AttemptMillis},
		{"deadline", sameTime(had.DeadlineMillis, t.CreatedMillis, asked.DeadlineMillis, now)},
		{"not_before", sameTime(had.NotBeforeMillis, t.CreatedMillis, asked.NotBeforeMillis, now)},
		{"after", sameTasks(had.After, asked.After)},
		{"on_dependency_failure", was.SkipDependents == terms.SkipDependents},
		{"reversible", had.Reversible == asked.Reversible},
		{"rollback", text.Same(had.Rollback, asked.Rollback)},
		{"verify", text.Same(had.Verify, asked.Verify)},
		{"approval", text.Same(had.Approval, asked.Approval)},
		{"compliance", text.Same(had.Compliance, asked.Compliance)},
		{"snapshot", text.Same(was.Snapshot, terms.Snapshot)},
		{theCommand, sameCommand(t, had.Context, asked.Context)}, // the last: when it differs, nothing else does
	} {
		if !f.same {
			return f.name
		}
	}
	return ""
}

// sameLevel takes a level that only a rule has raised for the one that was asked
// for.
func sameLevel(had *ledger.Spec, was *ledger.Terms, asked *ledger.Spec, terms *ledger.Terms) bool {
	return had.Guarantee == asked.Guarantee || had.Guarantee > asked.Guarantee && was.Rule != "" || had.Guarantee < asked.Guarantee && terms.Rule != ""
}

// sameTime says that two times are one, or as far from when they were asked for.
func sameTime(a, from, b, now int64) bool {
	if a == b || a == 0 || b == 0 {
		return a == b
	}
	apart := (a - from) - (b - now)
	return max(apart, -apart) <= durationSlack.Milliseconds()
}

// sameTasks compares them in any order.
func sameTasks(a, b []ledger.TaskID) bool {
	sorted := func(list []ledger.TaskID) []ledger.TaskID {
		list = slices.Clone(list)
		slices.SortFunc(list, ledger.TaskID.Compare)
		return slices.Compact(list)
	}
	return len(a) == 0 && len(b) == 0 || slices.Equal(sorted(a), sorted(b))
}

// sameCommand compares what is run, of which some requests say nothing. What is
// over, or under way, is answered for either way; what is still to begin runs as it
// was asked for.
func sameCommand(t *ledger.Task, had, asked json.RawMessage) bool {
	was, said := api.PerformanceIn(had)
	is, says := api.PerformanceIn(asked)
	switch {
	case !said && !says:
		return true
	case said && says:
		return was.StdinDigest == is.StdinDigest && was.CommandDigest == is.CommandDigest && (was.CommandDigest != "" || slices.Equal(was.Command, is.Command))
	}
	return !said && t.Txn != nil && t.Txn.Terms.Approvers == 0 || t.State != ledger.StateSubmitted && t.State != ledger.StateAwaitingApproval && t.State != ledger.StateReady
}

// unperformed is a context without its trace, and without what it says of the command.
func unperformed(context json.RawMessage) json.RawMessage {
	_, context = spec.Untraced(context)
	if _, ok := api.PerformanceIn(context); !ok {
		return context
	}
	return api.WithoutPerformance(context)
}

// tasksMeant looks again at the tasks of a call whose keys are others'.
func (n *Tasks) tasksMeant(ctx context.Context, r *rules.Rulings, cmds []ledger.Command, verdicts []api.SubmitVerdict) {
	var again []rules.Reused
	for i := range verdicts {
		again = r.ReusedKey(again, i, cmds[i], verdicts[i].Error)
	}
	n.meant(ctx, again, func(i int, c ledger.Command, a route.Answer) { verdicts[i] = submitVerdict(c, a) },
		func(i int, field string) { verdicts[i].Error.Detail += ": " + field + " differs" })
}

// actionsMeant is tasksMeant of actions.
func (n *Tasks) actionsMeant(ctx context.Context, r *rules.Rulings, cmds []*ledger.Declare, verdicts []api.ActionVerdict) {
	var again []rules.Reused
	for i := range verdicts {
		var c ledger.Command
		if cmds[i] != nil {
			c = cmds[i]
		}
		again = r.ReusedKey(again, i, c, verdicts[i].Error)
	}
	n.meant(ctx, again, func(i int, c ledger.Command, a route.Answer) {
		verdicts[i] = n.actionVerdict(ctx, c.(*ledger.Declare), a)
	},
		func(i int, field string) { verdicts[i].Error.Detail += ": " + field + " differs" })
}

// meant looks at requests whose keys were used for others, by their digests, and
// answers those that mean the same after all. Of the rest it says what differs.
func (n *Tasks) meant(ctx context.Context, list []rules.Reused, found func(i int, c ledger.Command, a route.Answer), differs func(i int, field string)) {
	var same rules.Rulings
	for _, x := range list {
		if s, ok := x.Cmd.(*ledger.Sealed); ok {
			x.Cmd = s.Open()
		}
		a, err := route.OnLeader(ctx, n.Router, x.ID.Shard(), route.MethodMeans, meansRequest{ID: x.ID, Command: x.Cmd.Append(nil)}, n.meansHere)
		switch {
		case err != nil || len(a.Digest) != 32: // an older node leads, or none
			continue
		case a.More:
			if err := n.restate(ctx, x, [32]byte(a.Digest)); err != nil {
				found(x.I, x.Cmd, route.Answer{Err: err})
				continue
			}
			h := spec.DeclaredHash(x.Cmd)
			a.Digest = h[:]
		case !a.Same:
			differs(x.I, a.Differs)
			continue
		}
		switch c := x.Cmd.(type) {
		case *ledger.Declare:
			c.RequestHash = [32]byte(a.Digest)
		case *ledger.Submit:
			c.RequestHash = [32]byte(a.Digest)
		}
		same.Asked = append(same.Asked, rules.Asked{I: x.I, Cmd: x.Cmd})
	}
	n.rules.AnswerStored(ctx, &same, found)
}

// restate has an action that was declared without its command, and is not begun,
// say what it runs, so that this is what people approve.
func (n *Tasks) restate(ctx context.Context, x rules.Reused, was [32]byte) error {
	if err := n.Upgraded(ctx, "an action whose command was not declared at first"); err != nil {
		return err
	}
	c := &ledger.Restate{ID: x.ID, Was: was, RequestHash: spec.DeclaredHash(x.Cmd), Context: spec.DeclaredSpec(x.Cmd).Context}
	a := n.Do(ctx, x.ID.Shard(), []ledger.Command{c})[0]
	if a.Err != nil {
		return a.Err
	}
	if a.Outcome.Code != ledger.OK {
		return problem.Refused(a.Outcome, x.ID)
	}
	return nil
}
