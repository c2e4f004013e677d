package console

// A bulk action can outlast a request and the node that began it, so its form carries all its state. Each request runs
// pages of [tasks.BulkOp] for scanTime and returns the next form, which the script posts, or else the user. The cutoff
// from the count makes every request safe to repeat.

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// bulkPageTasks is the size of a page that changes tasks. A small one keeps the progress bar moving.
const bulkPageTasks = 250

// bulkVerb has the words of a bulk action, and says when a list offers it.
type bulkVerb struct {
	Do, Label, Doing, Did string

	uses   string // the operation whose role it needs
	states []string
}

var bulkVerbs = []bulkVerb{
	{api.BulkRetry, "Retry", "Retrying", "retried", "retry", []string{"failed", "timed_out", "cancelled", "rolled_back"}},
	{api.BulkDismiss, "Dismiss", "Dismissing", "dismissed", "dismiss", deadLetterStates},
	{api.BulkCancel, "Cancel", "Cancelling", "cancelled", "cancel", []string{"awaiting_approval", "running", "assigned", "ready", "submitted"}},
	{api.BulkPurge, "Purge", "Purging", "purged", tasks.EraseOp.Name, []string{"completed", "failed", "timed_out", "cancelled", "rolled_back"}},
}

// possibleStates returns the states that a filter's tasks can have, given one page of them.
func possibleStates(f *api.TaskFilter, page []api.Task, isWhole bool) (states []string) {
	switch {
	case isWhole || len(page) == 0:
		for i := range page {
			states = append(states, page[i].State)
		}
		return states
	case f.Retrying:
		return openStates
	case len(f.States) > 0:
		return f.States
	}
	return slices.Concat(openStates, deadLetterStates)
}

// bulkLinks returns the label and URL of each action that suits one of the states.
func (v *visit) bulkLinks(q url.Values, states []string) (links [][2]string) {
	for _, verb := range bulkVerbs {
		suits := slices.ContainsFunc(states, func(state string) bool { return slices.Contains(verb.states, state) })
		if suits && v.May(verb.uses) {
			links = append(links, [2]string{verb.Label, link("bulk", append(kept(q, "", q.Get("state")), "do", verb.Do)...)})
		}
	}
	return links
}

// bulkState is the part of a bulk action that passes from one form to the next.
type bulkState struct {
	api.BulkResult
	Confirmed bool `json:"confirmed"` // false during the count
	Total     int  `json:"total"`     // the confirmed count
}

type bulkPage struct {
	bulkVerb
	bulkState
	Kept     [][2]string // the filter, as name-value pairs
	Back     string
	Resume   string     // URL that counts the remaining tasks
	Finished bool       // the count or the action is complete
	Err      *api.Error // why it was interrupted
	Guarded  bool       // the cluster refuses to retry a handled failure
}

// Next returns the state for the page's form, which continues the work or confirms a finished count.
func (p *bulkPage) Next() (string, error) {
	next := p.bulkState
	next.Examples = nil
	if p.Finished {
		next = bulkState{BulkResult: api.BulkResult{Cutoff: p.Cutoff}, Confirmed: true, Total: p.Matched}
	}
	b, err := json.Marshal(next)
	return string(b), err
}

// SkipReason describes an error code with which the cluster refuses single tasks.
func (*bulkPage) SkipReason(code string) string {
	return cmp.Or(skipWords[code], code)
}

var skipWords = map[string]string{
	"failure_handled":    "already handled by their workflow",
	"retry_needs_choice": "in need of a choice on their own page",
	"bad_state":          "in an unsuitable state",
}

// bulk counts the tasks of a bulk action, and asks for confirmation.
func (v *visit) bulk() (*page, error) {
	q := v.r.URL.Query()
	return v.advanceBulk(q, bulkState{BulkResult: api.BulkResult{Cutoff: q.Get("cutoff")}})
}

// continueBulk continues a count, or runs a confirmed action.
func (v *visit) continueBulk() (*page, error) {
	var state bulkState
	if err := json.Unmarshal([]byte(v.r.PostForm.Get("progress")), &state); err != nil {
		return nil, problem.BadParameter.Errorf("the form lacks the count of its tasks").WithHint("start the action from the task list again")
	}
	return v.advanceBulk(v.r.PostForm, state)
}

func (v *visit) advanceBulk(q url.Values, state bulkState) (*page, error) {
	i := slices.IndexFunc(bulkVerbs, func(verb bulkVerb) bool { return verb.Do == q.Get("do") })
	if i < 0 {
		return nil, problem.BadParameter.Errorf("do=%s is invalid; use cancel, retry, dismiss or purge", cut(q.Get("do"), 40))
	}
	if x := unknownParam(q, "do", "cutoff", "progress", "by", "reason"); x != "" {
		return nil, problem.BadParameter.Errorf("unknown filter %s", cut(x, 120))
	}
	f, err := taskFilter(q)
	if err != nil {
		return nil, err
	}
	filter := kept(q, "", q.Get("state"))
	p := &bulkPage{bulkVerb: bulkVerbs[i], bulkState: state, Kept: hidden(q), Back: link("tasks", filter...)}
	p.Err = problem.FromOrNil(v.runBulkPages(p, f))
	if p.Err != nil && p.Err.Retry == api.RetryNo && p.Done == 0 {
		return nil, p.Err
	}
	p.Resume = link("bulk", append(filter, "do", p.Do, "cutoff", p.Cutoff)...)
	out := &page{Name: "bulk", View: "tasks", Title: p.Label + " tasks", Body: p, Still: true}
	if !p.Confirmed {
		p.Guarded = v.frames.of(v).retriesWorkflows()
	} else if p.Finished {
		v.forgetPages()
	}
	if p.Confirmed && p.Finished && len(p.Skipped) > 0 {
		out.Status = http.StatusConflict
	}
	return out, nil
}

func (v *visit) runBulkPages(p *bulkPage, f api.TaskFilter) error {
	if p.Confirmed {
		f.Limit = bulkPageTasks
	}
	for began := time.Now(); !p.Finished && time.Since(began) < scanTime; {
		f.Cursor = p.NextCursor
		r := api.BulkRequest{Verb: p.Do, DryRun: !p.Confirmed, Cutoff: p.Cutoff, All: true, Reason: v.Posted("reason")}
		result, err := tasks.BulkOp.Call(v.signed(), v.table, tasks.BulkInput{TaskFilter: f, Body: r})
		if err != nil {
			return err
		}
		p.Add(result)
		p.Finished = result.NextCursor == ""
	}
	return nil
}
