package backlog

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestItemOf(t *testing.T) {
	ask := State{Phase: PhaseAsk, Question: "Which currency?", QuestionStep: "ask/1"}
	suspend := func(t *api.Task) { t.Suspended = true }
	check := func(t *api.Task) { t.CheckTaskID, t.WaitsFor = "c", []string{"c"} }
	for name, c := range map[string]struct {
		state          string
		saved          State
		change         func(*api.Task)
		status, detail string
		reply          bool
	}{
		"new":               {state: "ready", status: Queued},
		"dependency":        {state: "submitted", change: func(t *api.Task) { t.WaitsFor = []string{"a"} }, status: Waiting, detail: "after a"},
		"usage limit":       {state: "submitted", saved: State{Until: time.Now().Add(24 * time.Hour)}, status: Waiting, detail: "usage limit"},
		"limit has reset":   {state: "ready", saved: State{Until: time.Now().Add(-time.Hour)}, status: Queued},
		"another vendor":    {state: "running", saved: State{Until: time.Now().Add(24 * time.Hour)}, status: Working},
		"progress":          {state: "running", change: func(t *api.Task) { t.Progress = mustJSON(Progress{Activity: "Edit a"}) }, status: Working, detail: "Edit a"},
		"review":            {state: "running", saved: State{Phase: PhaseReview}, status: Reviewing},
		"merge queue":       {state: "submitted", saved: State{Phase: PhaseMerge}, change: suspend, status: Merging},
		"merge approval":    {state: "submitted", saved: State{Phase: PhaseMerge, Question: "approve m"}, change: suspend, status: NeedsYou, detail: "approve m"},
		"check":             {state: "submitted", change: check, status: Merging},
		"check rejected it": {state: "submitted", change: func(t *api.Task) { t.CheckTaskID = "c" }, status: Queued},
		"check failed":      {state: "submitted", change: func(t *api.Task) { check(t); t.LastError = "its check c is failed" }, status: NeedsYou, detail: "task retry c"},
		"question":          {state: "submitted", saved: ask, change: suspend, status: NeedsYou, detail: ask.Question, reply: true},
		"still asking":      {state: "running", saved: ask, status: NeedsYou, detail: ask.Question, reply: true},
		"agent's prefix":    {state: "submitted", saved: State{Phase: PhaseAsk, Question: cannotContinue + "why?"}, change: suspend, status: NeedsYou, detail: "why?", reply: true},
		"answered":          {state: "ready", saved: ask, status: Queued},
		"resumed":           {state: "running", saved: ask, change: func(t *api.Task) { t.Epoch++ }, status: Working},
		"approval":          {state: "awaiting_approval", status: NeedsYou, detail: "task approve t"},
		"failed":            {state: "failed", saved: ask, change: func(t *api.Task) { t.LastError = "tests fail" }, status: Failed, detail: "tests fail"},
		"deadline":          {state: "timed_out", status: Failed, detail: "timed_out"},
		"cancelled":         {state: "cancelled", saved: State{Phase: PhaseMerge}, status: Cancelled},
		"unknown":           {state: "unknown", status: NeedsYou, detail: "task why t"},
		"completed":         {state: "completed", status: Merged},
	} {
		task := api.Task{TaskID: "t", State: c.state, Epoch: 1}
		task.Checkpoint = &api.Checkpoint{State: mustJSON(c.saved), Epoch: 1}
		if c.change != nil {
			c.change(&task)
		}
		if it := ItemOf(&task); it.Status != c.status || !strings.Contains(it.Detail, c.detail) || it.TakesReply() != c.reply {
			t.Errorf("%s: %+v, takes a reply: %t", name, it, it.TakesReply())
		}
	}
}

func TestMergedItemHasItsResult(t *testing.T) {
	task := api.Task{TaskID: "t", State: "completed", TaskSpec: Spec("shop", "Title", "Title\nMore"), Result: mustJSON(Result{Into: "main", Commit: "b", Cost: Cost{USD: 2}})}
	task.Checkpoint = &api.Checkpoint{State: mustJSON(State{Agent: "codex", Branch: "crew-task/t", Commit: "a", Cost: Cost{USD: 1}})}
	if got, want := ItemOf(&task), (Item{TaskID: "t", Title: "Title", Status: Merged, Agent: "codex", Branch: "main", Commit: "b", Cost: Cost{USD: 2}}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestUnknownCostIsNotZero(t *testing.T) {
	for cost, want := range map[Cost]string{{}: "$0.00", {USD: 0.001}: "<$0.01", {USD: 1.256}: "$1.26", {Unpriced: 2}: "unknown", {USD: 1, Unpriced: 1}: "$1.00 + unknown"} {
		if cost.String() != want {
			t.Errorf("%#v is %s, want %s", cost, cost, want)
		}
	}
	for _, txn := range []api.TaskTxn{{Erased: true}, {Checkpoint: &api.Checkpoint{State: []byte(`"other"`)}}} {
		if cost := ItemOf(&api.Task{State: "completed", TaskTxn: txn}).Cost; cost.String() != "unknown" {
			t.Errorf("%+v costs %s", txn, cost)
		}
	}
}
