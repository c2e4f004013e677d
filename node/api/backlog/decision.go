package backlog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A person decides about a task while no runner may be active, and only a runner can complete it. The
// decision therefore waits in the task as a signal, and reports show it as if it had been carried out.
//
//   - Only a caller that may answer questions can send the signal, and the node records the sender.
//   - A reply is another kind of step, so no text can pass for a decision.
//   - The newest decision counts. An acceptance is void once the task has left the round that it names.

// DecisionSignal is the name of the signal whose value is a [Decision]. The leading space makes it invalid
// as any other name, so no handler can open it, and a node that would not check the sender rejects it.
const DecisionSignal = " crew-decision"

// RunnerSuffix ends the agent ID of a merge queue whose run carries out decisions.
const RunnerSuffix = "-v2"

// The values of [Decision.Verb].
const (
	Accept = "accept" // merge the saved work without another turn
	Close  = "close"  // complete the task without a merge
)

// Decision is a person's decision about a task.
type Decision struct {
	Verb   string `json:"verb"`
	Task   string `json:"task"`             // keeps a fork from inheriting the decision
	Round  int    `json:"round"`            // of the state that the person saw
	Commit string `json:"commit,omitempty"` // the accepted work
	By     string `json:"by,omitempty"`     // the signal's sender
}

// Signal returns the request that records d.
func (d Decision) Signal() api.SignalRequest {
	return api.SignalRequest{Name: DecisionSignal, Value: mustJSON(d), By: d.By}
}

// DecisionIn returns the decision that applies to a task in the given round, or nil.
func DecisionIn(steps []api.Step, task string, round int) *Decision {
	for _, s := range slices.Backward(steps) {
		var d Decision
		if s.Kind != api.StepSignal || !strings.HasPrefix(s.Name, DecisionSignal+"#") || json.Unmarshal(s.Value, &d) != nil {
			continue
		}
		d.By = cmp.Or(s.By, "unknown")
		if d.Task == task && (d.Verb == Close || d.Verb == Accept && d.Round == round && d.Commit != "") {
			return &d
		}
		break
	}
	return nil
}

// LoadDecision adds an unfinished task's pending decision to t's copy of the checkpoint, where [StateOf] and
// [ItemOf] find it. It lists the steps only if the task has received a signal.
func LoadDecision(t *api.Task, list func(id string) ([]api.Step, error)) error {
	if t.UnreadSignals == 0 || t.CompletedAt != nil {
		return nil
	}
	steps, err := list(t.TaskID)
	s := StateOf(t)
	s.Pending = DecisionIn(steps, t.TaskID, s.Round)
	if s.Pending != nil {
		saved := *cmp.Or(t.Checkpoint, &api.Checkpoint{})
		saved.State = mustJSON(s)
		t.Checkpoint = &saved
	}
	return err
}

// Check returns an error unless d can be sent for t, whose backlog has the given healthy merge queues. It
// returns true if d has already been made.
func (d Decision) Check(t *api.Task, queues []api.Agent) (repeated bool, err error) {
	it, s := ItemOf(t), StateOf(t)
	old := slices.IndexFunc(queues, func(a api.Agent) bool {
		return strings.HasPrefix(a.AgentID, MergeAction+"-") && !strings.HasSuffix(a.AgentID, RunnerSuffix)
	})
	var reason string
	switch {
	case t.Action != Action:
		reason = "it is not in a crew's backlog; use `quorate task`"
	case d.Verb == Accept && s.Pending != nil && s.Pending.Verb == Accept:
		return s.Pending.Commit == d.Commit, nil
	case d.Verb == Close && it.Status == Closed, d.Verb == Accept && (it.Status == Merging || it.Status == Merged):
		return true, nil
	case it.Status == Merged || it.Status == Closed:
		reason = "it is " + it.Status + "; request further changes with `quorate crew add`"
	case t.State == "awaiting_approval":
		reason = "it needs approval; run `quorate task approve " + t.TaskID + "` first"
	case d.Verb == Accept && !it.hasWork() && (s.Commit == "" || d.Commit == s.Commit):
		reason = "it has no saved change; end it with `quorate crew close " + t.TaskID + "`"
	case d.Verb == Accept && !it.TakesReply() && !it.CanRetry():
		reason = "it is neither held nor failed (status: " + it.Status + "); see `quorate crew show " + t.TaskID + "`"
	case d.Verb == Accept && d.Round != s.Round:
		reason = "it has changed since it was displayed; review it again"
	case d.Verb == Close && (!it.CanClose() || s.Phase == PhaseMerge && s.Question == "" && t.CompletedAt == nil):
		reason = "it is in progress; stop it with `quorate task cancel " + t.TaskID + "` first"
	case old >= 0:
		reason = "the run " + queues[old].AgentID + " is of an earlier release, and would ignore the decision; stop or upgrade it"
	default:
		return false, nil
	}
	return false, fmt.Errorf("cannot %s task %s: %s", d.Verb, t.TaskID, reason)
}

// Queues returns the filter for the agents that [Decision.Check] needs.
func Queues(t *api.Task) api.AgentFilter {
	return api.AgentFilter{Action: MergeAction, Target: t.Target, FleetID: t.FleetID, State: "healthy", Limit: api.MaxPage}
}

// setPending shows a decision that no runner has carried out yet.
func (it *Item) setPending(d *Decision) {
	it.Until, it.DecidedBy = time.Time{}, d.By
	if d.Verb == Close {
		it.Status, it.Detail = Closed, "`quorate crew run` starts the tasks that follow it"
	} else {
		it.Status, it.Detail, it.Commit = Queued, "`quorate crew run` tests and merges it", d.Commit
	}
}

func (it Item) hasWork() bool { return it.Commit != "" && (it.Change == nil || it.Change.Files > 0) }

// CanAccept reports whether the item has saved work that waits for a person.
func (it Item) CanAccept() bool { return it.hasWork() && (it.TakesReply() || it.CanRetry()) }

// CanClose reports whether the item is neither complete nor in progress.
func (it Item) CanClose() bool {
	return it.CanRetry() || it.Status == NeedsYou || it.Status == Queued || it.Status == Waiting
}

// CanRetry reports whether the item has ended, and can run again.
func (it Item) CanRetry() bool {
	return (it.Status == Failed || it.Status == Cancelled) && it.BlockedBy == ""
}

// Decided returns "accepted by NAME", "closed by NAME" or "".
func (it Item) Decided() string {
	switch {
	case it.DecidedBy == "":
		return ""
	case it.Status == Closed:
		return "closed by " + it.DecidedBy
	}
	return "accepted by " + it.DecidedBy
}
