package backlog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
)

// cannotContinue begins the detail of an item that needs a person for something other than an answer.
const cannotContinue = "Cannot continue: "

// ItemOf returns t as it appears in a report. It is the only place that decides a task's status. The
// item's title, detail, agent and branch are untrusted text.
func ItemOf(t *api.Task) Item {
	s := StateOf(t)
	title, _, _ := strings.Cut(strings.TrimSpace(t.Description), "\n")
	it := Item{TaskID: t.TaskID, Title: title, Agent: s.Agent, Branch: s.Branch, Commit: s.Commit, Cost: s.Cost,
		Summary: s.Summary, Change: s.Change, TestFailure: s.TestFailure}
	switch t.State {
	case "completed":
		it.setResult(t, &s)
	case "failed", "timed_out":
		it.Status, it.Detail = Failed, cmp.Or(t.LastError, "the task's state is "+t.State)
		if s.Merged != "" {
			it.Status, it.Branch, it.Commit, it.Detail = Merged, s.Into, s.Merged, "the task failed after its merge: "+it.Detail
		}
	case "cancelled", "rolled_back":
		if it.Status, it.Detail = Cancelled, t.LastError; s.Phase == PhaseMerge {
			it.Detail = strings.TrimSpace(it.Detail + "\nIt was in the merge queue, so it may have reached " + s.Into + "; search its log for the task's ID.")
		}
	case "awaiting_approval":
		it.block("the task needs approval; run `quorate task approve " + t.TaskID + "`")
	case "assigned", "running":
		it.setHeld(t, &s)
	case "submitted", "ready":
		it.setUnheld(t, &s)
	default:
		it.block("the task's state is " + t.State + "; run `quorate task why " + t.TaskID + "`")
	}
	// A task whose check has failed needs a person despite the decision.
	if s.Pending != nil && (it.Status != NeedsYou || it.TakesReply() || t.Suspended) {
		it.setPending(s.Pending)
	} else if it.Change != nil && (it.Status == Merging || it.Status == Merged) {
		it.DecidedBy = it.Change.AcceptedBy
	}
	return it
}

// Items returns the items of tasks, whose details name dependencies by title. The result is never nil.
func Items(tasks []api.Task) []Item {
	items := make([]Item, len(tasks))
	byID := make(map[string]*Item, len(tasks))
	for i := range tasks {
		items[i] = ItemOf(&tasks[i])
		byID[tasks[i].TaskID] = &items[i]
	}
	for i := range items {
		for _, id := range tasks[i].After {
			if dep := byID[id]; dep != nil && tasks[i].Epoch == 0 {
				items[i].Detail = strings.ReplaceAll(items[i].Detail, id, `"`+cmp.Or(dep.Title, id)+`"`)
				if dep.Status == Failed || dep.Status == Cancelled {
					items[i].BlockedBy = id
				}
			}
		}
	}
	return items
}

// setResult sets the status of a completed task.
func (it *Item) setResult(t *api.Task, s *State) {
	var r Result
	if json.Unmarshal(t.Result, &r) != nil {
		r = Result{}
	}
	it.Cost, it.Summary, it.Change = cmp.Or(r.Cost, s.Cost), cmp.Or(r.Summary, s.Summary), cmp.Or(r.Change, s.Change)
	if r.ClosedBy != "" {
		it.Status, it.DecidedBy = Closed, r.ClosedBy
		return
	}
	it.Status, it.Branch, it.Commit, it.TestFailure = Merged, cmp.Or(r.Into, s.Into), r.Commit, nil
	if len(s.Denied) > 0 {
		it.Detail = "denied: " + strings.Join(s.Denied, "; ")
	}
	if f := s.TestFailure; f != nil && f.Flaky {
		it.Detail = strings.TrimSpace(it.Detail + "\nflaky: it failed and then passed; see " + f.Log)
	}
}

// setHeld sets the status of a task that a runner holds.
func (it *Item) setHeld(t *api.Task, s *State) {
	// A checkpoint from an earlier lease has a question that was answered, which resumed the task.
	if t.Checkpoint != nil && t.Checkpoint.Epoch >= t.Epoch && it.setQuestion(s) {
		return
	}
	it.Status = activeStatus(s.Phase)
	var p Progress
	if json.Unmarshal(t.Progress, &p) == nil {
		it.Agent, it.Detail = cmp.Or(p.Agent, it.Agent), p.Activity
	}
	if p.Paused != "" {
		it.Status, it.Detail = Waiting, "paused: "+p.Paused
	}
}

// setUnheld sets the status of an unfinished task without a lease.
func (it *Item) setUnheld(t *api.Task, s *State) {
	// CheckTaskID remains after a check has rejected the result, so it alone does not mean that one is due.
	checking := t.State == "submitted" && t.CheckTaskID != "" && slices.Contains(t.WaitsFor, t.CheckTaskID)
	switch {
	case checking && cause.CheckFailed.Matches(t.CauseCode, t.LastError):
		it.block(t.LastError + "; run `quorate task retry " + t.CheckTaskID + "`")
	case checking:
		it.Status = Merging
	case t.Suspended:
		if !it.setQuestion(s) {
			it.Status = activeStatus(s.Phase)
		}
	case len(t.WaitsFor) > 0:
		it.Status, it.Detail = Waiting, "after "+strings.Join(t.WaitsFor, ", ")
	case s.Until.After(time.Now()):
		it.Status = Waiting
		it.Detail = cmp.Or(s.WaitReason, "usage limit")
		it.Until = s.Until
	case t.WaitsForLimit:
		it.Status, it.Detail = Waiting, "concurrency or rate limit"
	default:
		it.Status = Queued
		if t.Attempts > 0 {
			it.Detail = t.LastError
		}
		if t.Attempts > 0 && cause.AgentLost.Matches(t.CauseCode, t.LastError) {
			it.Detail = "its run was interrupted"
		}
		it.Detail = cmp.Or(s.WaitReason, it.Detail) // the run may have ended during an outage
	}
}

func activeStatus(phase string) string {
	switch phase {
	case PhaseReview:
		return Reviewing
	case PhaseMerge:
		return Merging
	}
	return Working
}

// setQuestion reports whether the checkpoint waits for a person, and if so sets the status.
func (it *Item) setQuestion(s *State) bool {
	switch {
	case s.Blocked != "":
		it.block(s.Blocked)
	case s.Phase == PhaseMerge && s.Question != "":
		it.block(s.Question)
	case s.Phase == PhaseAsk:
		it.Status, it.Detail = NeedsYou, s.Question
		if !it.TakesReply() { // the agent's own words begin with the prefix
			it.Detail = strconv.Quote(s.Question)
		}
	default:
		return false
	}
	return true
}

func (it *Item) block(reason string) { it.Status, it.Detail = NeedsYou, cannotContinue+reason }

// TakesReply reports whether the item waits for the answer to a question. Other items that need a
// person, such as for an approval, give the remedy in their detail.
func (it Item) TakesReply() bool {
	return it.Status == NeedsYou && !strings.HasPrefix(it.Detail, cannotContinue)
}

// Total returns the cost of all items.
func Total(items []Item) (sum Cost) {
	for i := range items {
		sum = sum.Plus(items[i].Cost)
	}
	return sum
}

// String formats the cost, as in "$1.25", "$1.25 + unknown" or "unknown". Only a cost that is known
// to be zero is "$0.00".
func (c Cost) String() string {
	known := fmt.Sprintf("$%.2f", c.USD)
	if c.USD > 0 && known == "$0.00" {
		known = "<$0.01"
	}
	switch {
	case c.Unpriced == 0:
		return known
	case c.USD == 0:
		return "unknown"
	}
	return known + " + unknown"
}
