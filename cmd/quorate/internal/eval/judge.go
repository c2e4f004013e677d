package eval

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// judgeTries is the number of tasks after which a judge that gives no verdict counts as broken.
const judgeTries = 3

// judgeRequest is the input of a judge's task. It is the context too, where the checker of a gate finds the
// input and the result.
type judgeRequest struct {
	Input    json.RawMessage `json:"input,omitempty"`
	Result   json.RawMessage `json:"result"`
	Expected json.RawMessage `json:"expected,omitempty"`
	Rubric   string          `json:"rubric"`
}

const (
	defaultRubric    = "The result gives the same answer as the expected value."
	judgeDescription = `Decide whether the result meets the rubric. Reply with {"passed": true or false, "reason": "…"}.`
)

// judge asks another agent whether the result of a task meets a check.
func (e *evaluation) judge(ctx context.Context, of *api.Task, k *check, a *answer) (ok bool, why string, err error) {
	q := judgeRequest{Input: a.input, Result: a.value, Expected: a.expected, Rubric: cmp.Or(k.Rubric, defaultRubric)}
	if len(k.Values) == 1 {
		q.Expected = k.Values[0]
	} else if len(k.Values) > 1 {
		q.Expected = encode(k.Values)
	}
	if len(q.Result) == 0 {
		q.Result = nil // encodes as null
	}
	request := unescape(encode(q))
	spec := api.TaskSpec{FleetID: e.judgeFleet(of), Description: judgeDescription, Input: request, Context: request, SessionID: e.session,
		Compliance: of.Compliance, AttemptTimeoutSeconds: e.Timeout.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}}
	spec.Action, spec.Target, _ = api.SplitCapability(e.set.judge) // Read validated it
	if err := e.avoidAuthor(&spec, of.AgentID); err != nil {
		return false, "", err
	}
	for range judgeTries {
		if spec.FleetID == of.FleetID { // a closed fleet rejects links to other fleets
			spec.ParentTaskID, spec.IdempotencyKey = of.TaskID, fmt.Sprintf("%s%s:%x", api.CopyKeyPrefix, of.TaskID, rand.Uint64())
		}
		var t api.Task
		if t, err = e.perform(ctx, spec); err != nil {
			return false, "", err
		}
		passed, reason, isVerdict := e.set.gates.ReadVerdict(t.Result)
		switch {
		case t.State != "completed":
			err = errors.New(stateReason(&t))
		case t.AgentID == of.AgentID:
			err = errOwnResult
		case !isVerdict:
			err = fmt.Errorf("its reply %s is not a verdict", text.Excerpt(t.Result))
		default:
			return passed, cmp.Or(reason, "the judge rejected it"), nil
		}
	}
	return false, "", err
}

// judgeFleet returns the fleet of a judge's task. A Prepare function may have moved the judged task to a
// fleet that only the tested agent serves.
func (e *evaluation) judgeFleet(of *api.Task) string {
	if e.Prepare != nil {
		return e.Fleet
	}
	return of.FleetID
}

var errOwnResult = errors.New("an agent cannot judge its own result; run another agent with the judge's capability")

// avoidAuthor addresses a judge's task to another agent if the author of the result could take it.
func (e *evaluation) avoidAuthor(spec *api.TaskSpec, author string) error {
	judges, err := e.judges()
	if err != nil || !slices.Contains(judges, author) {
		return nil // the judge's identity is checked again afterwards
	}
	others := slices.DeleteFunc(slices.Clone(judges), func(id string) bool { return id == author })
	if len(others) == 0 {
		return errOwnResult
	}
	spec.Affinity, spec.AffinityWaitSeconds = api.AgentAffinity+others[rand.N(len(others))], namedAgentWait.Seconds()
	return nil
}

// matchesOnlyInOtherCase reports whether a query has found an agent only because it ignores letter case. Scheduling
// does not.
func matchesOnlyInOtherCase(a *api.Agent, f *api.AgentFilter) bool {
	offers := func(equal func(x, y string) bool) bool {
		return slices.ContainsFunc(a.Capabilities, func(c api.Capability) bool {
			return (c.Action == "*" || equal(c.Action, f.Action)) && (c.Target == "*" || equal(c.Target, f.Target))
		})
	}
	return offers(strings.EqualFold) && !offers(func(x, y string) bool { return x == y })
}

// CapableAgents returns the sorted IDs of the running agents that offer a capability. If fleet is set, it
// omits the agents that are dedicated to other fleets.
func CapableAgents(ctx context.Context, cl Cluster, fleet, capability string) (ids []string, err error) {
	f := api.AgentFilter{Limit: api.MaxPage}
	if f.Action, f.Target, err = api.SplitCapability(capability); err != nil {
		return nil, err
	}
	for {
		page, err := cl.Agents(ctx, f)
		if err != nil {
			return nil, err
		}
		for i := range page.Agents {
			a := &page.Agents[i]
			gone := a.State == api.AgentOffline || a.State == api.AgentUnresponsive || a.State == api.AgentStuck
			if !gone && !matchesOnlyInOtherCase(a, &f) && (fleet == "" || !a.Dedicated || a.FleetID == fleet) {
				ids = append(ids, a.AgentID)
			}
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			slices.Sort(ids)
			return ids, nil
		}
	}
}
