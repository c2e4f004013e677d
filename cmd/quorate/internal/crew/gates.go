package crew

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// The cluster applies quality gates to a task's result, which exists only after the merge. So a child
// with the same input and the same gates first returns the proposed result, and the merge waits for it.

const (
	gateAction  = "crew-gate"
	gateTimeout = time.Hour // for the verdicts; then a person is asked
	// inspected is the context of a merge whose change has passed the inspection and the gates.
	inspected = `{"inspected":true}`
)

// propose is the handler of that child.
func propose(ctx context.Context, _ backlog.Input) (json.RawMessage, error) {
	return durable.Current(ctx).Context, nil
}

// gatesFor returns the names of the stored gates that match one of the backlog's actions.
func (r *runner) gatesFor(ctx context.Context, action string) (names []string, err error) {
	d, err := r.Client.Validate(ctx, api.ComplianceRequest{Task: api.TaskSpec{FleetID: r.Fleet, Action: action, Target: r.Backlog}})
	for _, c := range d.Controls {
		if c.Control == "gate" && c.Name != "" {
			names = append(names, c.Name)
		} else if c.Control == "gate" && c.Verdict == api.ControlRefuse {
			return nil, fmt.Errorf("%s; replace it with quorate gate put", c.Detail)
		}
	}
	return names, err
}

// checkGates rejects a gate that could only judge a change after its merge.
func (r *runner) checkGates(ctx context.Context) error {
	early, err := r.gatesFor(ctx, backlog.Action)
	if err != nil {
		return err
	}
	late, err := r.gatesFor(ctx, backlog.MergeAction)
	if i := slices.IndexFunc(late, func(name string) bool { return !slices.Contains(early, name) }); i >= 0 {
		return fmt.Errorf("the quality gate %s matches %s, so it would run only after a merge; store it with --capability '%s:*'", late[i], backlog.MergeAction, backlog.Action)
	}
	return err
}

// resultFor returns the task's result. It omits the diff, which the commit has.
func (j *job) resultFor(commit string) *backlog.Result {
	res := &backlog.Result{Into: j.State.Into, Commit: commit, Cost: j.Cost, Summary: j.Summary}
	if j.Change != nil {
		res.Change = new(*j.Change)
		res.Change.Diff = ""
	}
	return res
}

// passGates reports whether the gates accept the change. If not, it has chosen the next phase.
func (j *job) passGates(ctx context.Context) (passed bool, err error) {
	names, err := j.gatesFor(ctx, backlog.Action)
	if err != nil || len(names) == 0 {
		return err == nil, err
	}
	j.note("waits for the quality gates: %s", listOf(names))
	waiting := ctx
	if j.inFront { // a suspended task would lose its position
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, maxMergeWait)
		defer cancel()
	}
	_, err = durable.Call(waiting, fmt.Sprintf("gates-%d", j.Round), j.gate, backlog.Input{Prompt: j.request}, durable.Spec(func(s *api.TaskSpec) {
		s.Description = "Quality gates: " + j.title
		s.Context, _ = json.Marshal(j.resultFor(j.Commit)) // the checkpoint has the same values
		s.Gate, _ = json.Marshal(api.Gate{Gates: names})   // has only strings
	}))
	failed, ok := errors.AsType[*durable.StepError](err)
	switch {
	case !ok:
		return err == nil, err
	case failed.Code == "failed" && j.Repairs < maxRepairs && j.Change.AcceptedBy == "" && j.storedResult(ctx, failed.TaskID, new(backlog.Result)):
		return false, j.sendBack(ctx, "a quality gate refuses it: "+firstLine(failed.Message), "A quality gate refuses your change. Fix the cause.\n"+failed.Message)
	}
	return false, j.ask(ctx, fmt.Sprintf("The change has not passed the quality gates (%s), and is not merged: %s\nReply with instructions, or correct the gate or its checker and accept the change.",
		listOf(names), cmp.Or(failed.Message, failed.Code)))
}

// storedResult decodes the last result of a task, even one that a gate has refused. It reports whether there is one.
func (r *runner) storedResult(ctx context.Context, id string, result any) bool {
	t, err := r.Client.Task(ctx, id, 0)
	return err == nil && json.Unmarshal(t.Result, result) == nil
}

// refusal returns why a gate refused the result of the current task's last attempt, or "".
func (r *runner) refusal(ctx context.Context) string {
	a := durable.Current(ctx)
	i := slices.IndexFunc(a.Pitfalls, func(p api.Pitfall) bool { return p.Tool == "gate" })
	if i < 0 || !r.storedResult(ctx, a.ID, new(any)) {
		return ""
	}
	return a.Pitfalls[i].Error
}

// complete returns the result of a merged task. If a gate has refused that result already, it asks a person.
func (j *job) complete(ctx context.Context, commit string) error {
	if reason := j.refusal(ctx); reason != "" && j.MergedRound == j.Round {
		return j.ask(ctx, fmt.Sprintf("The change is merged into %s as %.12s, but a quality gate then refused it: %s\nRevert the commit and cancel the task, or correct the gate and accept the change.", j.State.Into, commit, reason))
	}
	j.leaveQueue()
	j.Merged, j.MergedRound = commit, j.Round
	j.result = j.resultFor(commit)
	j.Change = j.result.Change
	return j.save(ctx)
}

// landInspected guards the merge queue against the requests of an older release, which inspects nothing.
func (r *runner) landInspected(ctx context.Context, in mergeRequest) (res mergeResult, err error) {
	if reason := r.refusal(ctx); reason != "" { // by a gate of the whole fleet; the parent reads the refused result
		return res, client.Permanent(errors.New(reason))
	}
	if strings.Contains(string(durable.Current(ctx).Context), inspected) {
		return r.land(ctx, in)
	}
	if res.Commit, err = r.commitOf(ctx, in.Into, in.Base, in.Task); res.Commit != "" || err != nil {
		return res, err
	}
	parent, err := r.Client.Task(ctx, in.Task, 0)
	c, inspectErr := r.describe(ctx, in.Work, new(backlog.StateOf(&parent)))
	gates, gatesErr := r.gatesFor(ctx, backlog.Action)
	switch err := errors.Join(err, inspectErr, gatesErr); {
	case errors.Is(err, repo.ErrMissing):
		return mergeResult{Missing: true}, nil
	case err != nil:
		return res, err
	case slices.ContainsFunc(c.Flags, holds) || len(gates) > 0:
		return mergeResult{Held: true}, nil
	}
	return r.land(ctx, in)
}
