package steps

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
)

// Attempts ends the attempts of tasks.
type Attempts interface {
	// MetOutage reports whether the proxy has reported an outage for a task's current attempt, which may be repeated.
	MetOutage(ctx context.Context, agent, task string) bool
	// ThrottleOf returns the budget or rate limit that has rejected a call of an attempt, or nil.
	ThrottleOf(agent string, id ledger.TaskID, epoch uint64) *lease.Throttle
	Settle(ctx context.Context, agent string, list []api.Settlement) ([]api.SettleVerdict, error)
}

var rateLimitStatus = regexp.MustCompile(`^[^\n]*\b429\b`) // a traceback follows the first line

// mapOf returns the name of an item's map with its final slash, or "" if the name is not that of an item.
func mapOf(name string) string {
	if rest := strings.TrimRight(name, "0123456789"); rest != name && strings.HasSuffix(rest, "/") {
		return rest
	}
	return ""
}

// isFailedItem reports whether r saves the error of a map item without its own retries, which an outage may have caused. An
// SDK sets Permanent if it knows that the request was at fault, but also for a rate limit that the handler could catch.
func isFailedItem(r api.StepRequest) bool {
	requestFault := r.Permanent && !r.Outage && !rateLimitStatus.MatchString(r.Error)
	return r.Retryable && !requestFault && kindOf(&r) == task.StepValue && mapOf(r.Name) != ""
}

// itemInOutage returns the failed item of a request whose attempt has met an outage, or nil.
func (s *Service) itemInOutage(ctx context.Context, c *task.SaveSteps, asked []api.StepRequest) *api.StepRequest {
	i := slices.IndexFunc(asked, isFailedItem)
	if i < 0 || !s.attempts.MetOutage(ctx, c.Agent, c.ID.String()) {
		return nil
	}
	return &asked[i]
}

// failForItem saves the values of a request, and fails its attempt with an item's error. It returns the holder's error,
// never nil.
func (s *Service) failForItem(ctx context.Context, c *task.SaveSteps, item *api.StepRequest) error {
	saved, err := s.Outline(ctx, c.ID.String())
	if err != nil {
		return err
	}
	keepValues(c)
	slices.SortFunc(saved, func(a, b api.Step) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, n := range c.Steps {
		saved = append(saved, api.Step{Name: n.Name, Kind: api.StepValue, State: api.StepDone})
	}
	// The first name matches no step. With an empty list, the ledger would repeat any step that the error quotes.
	c.Notes.Uncaught = append([]string{"!"}, uncaughtInItems(saved)...)
	if _, err := s.commit(ctx, c.ID, c); err != nil {
		return err
	}
	summary, _, _ := strings.Cut(item.Error, "\n") // a traceback follows
	reason := "map item " + item.Name + " failed: " + summary
	verdicts, err := s.attempts.Settle(ctx, c.Agent, []api.Settlement{{TaskID: c.ID.String(), Epoch: c.Epoch, Verdict: api.VerdictFail, Error: reason}})
	if err != nil {
		return err
	}
	if e := verdicts[0].Error; e != nil {
		return e
	}
	e := problem.Stale(c.ID, c.Epoch)
	e.Detail = "the attempt of task " + c.ID.String() + " has ended, because map item " + item.Name + " failed while a provider was unavailable"
	return e
}

// uncaughtInItems returns the names with which the ledger repeats the failed steps inside unfinished items; see
// [task.StepNotes]. Otherwise the next attempt would replay those errors, and the items would fail without a call.
// steps is ordered by Seq.
func uncaughtInItems(steps []api.Step) []string {
	steps = outermostWork(steps)
	first := len(steps)
	wentOn := map[string]bool{} // by enclosing item: a later step has not failed
	for i, x := range slices.Backward(steps) {
		item := enclosingItem(x.Name)
		if x.State != api.StepFailed {
			wentOn[item] = true
			continue
		}
		if !x.Retryable || item == "" && mapOf(x.Name) != "" {
			continue
		}
		if wentOn[item] { // it was caught, and the step after it may be a refund
			break
		}
		if item != "" {
			first = i
		}
	}
	var names []string
	named := map[string]bool{}
	for _, x := range steps[first:] {
		if key := cmp.Or(mapOf(x.Name), x.Name); !named[key] { // one item stands for its map
			named[key] = true
			names = append(names, x.Name)
		}
	}
	if len(names) >= task.MaxUncaught { // the ledger would take the others for work after the failure
		return nil
	}
	return names
}

// outermostWork returns the steps that no finished step encloses, except backoffs.
func outermostWork(steps []api.Step) []api.Step {
	finished := map[string]bool{}
	for _, x := range steps {
		finished[x.Name] = x.Kind == api.StepValue
	}
	return slices.DeleteFunc(steps, func(x api.Step) bool {
		for i := range len(x.Name) {
			if x.Name[i] == '/' && finished[x.Name[:i]] {
				return true
			}
		}
		return x.Kind == api.StepSleep && x.Error != ""
	})
}

// enclosingItem returns the name of the outermost map item that encloses a step, or "".
func enclosingItem(name string) string {
	for i := range len(name) {
		if name[i] == '/' && mapOf(name[:i]) != "" {
			return name[:i]
		}
	}
	return ""
}
