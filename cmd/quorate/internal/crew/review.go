package crew

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// maxReviews is how many reviews without a verdict are tried before a person is asked.
const maxReviews = 2

// review has an agent read the change, in a new conversation. Only an explicit approval passes.
func (j *job) review(ctx context.Context) error {
	if len(j.Reviewers) == 0 {
		return j.ask(ctx, "The change awaits a review, but this run has no reviewer. Reply to continue under the next run's settings.")
	}
	var last string
	for tries := 0; tries < maxReviews; {
		a, pause := j.reviewer()
		if a == nil {
			j.setPause(pause)
			if err := j.save(ctx); err != nil {
				return err
			}
			return client.Release(fmt.Errorf("the reviewer is paused until %s", pause.until.Format(time.RFC3339)), time.Until(pause.until))
		}
		out, stopped, err := j.readChange(ctx, a)
		if err != nil {
			return err
		}
		attempted := out.Status == driver.Finished || out.Status == driver.Failed
		if stopped != nil || !attempted {
			if err := j.unfinished(ctx, a, out, stopped); err != nil || j.Phase != backlog.PhaseReview {
				return err
			}
			continue
		}
		if out.Status == driver.Failed && j.pool.failed(a, j.attempt.ID, out) == waitForProvider {
			if err := j.handleOutage(ctx, a, out); err != nil || j.Phase != backlog.PhaseReview {
				return err
			}
			continue
		}
		switch approved, ok := verdictIn(out.Message); {
		case out.Status == driver.Failed:
			last = out.Reason
		case !ok:
			last = out.Message
		case approved:
			j.note("%s approves", a.Name)
			return j.enter(ctx, backlog.PhaseMerge)
		default:
			return j.sendBack(ctx, "the reviewer requests changes", "A reviewer requests changes:\n"+out.Message)
		}
		tries++
	}
	return j.ask(ctx, "The reviewer gave no verdict, so the change is not merged. Its last message: "+last)
}

// reviewer returns the first reviewer that is not the author, or the author if there is no other. If all
// of those are paused, it returns the pause that ends first.
func (j *job) reviewer() (_ *account, first agentPause) {
	for _, name := range j.Reviewers {
		a := j.pool.accounts[name]
		if name == j.Agent && len(j.Reviewers) > 1 {
			continue
		}
		pause := j.pool.pauseOf(a)
		if pause.until.IsZero() {
			return a, pause
		}
		if first.until.IsZero() || pause.until.Before(first.until) {
			first = pause
		}
	}
	return nil, first
}

// readChange runs one review. The worktree is not claimed, so whatever the reviewer changes is discarded.
func (j *job) readChange(ctx context.Context, a *account) (out driver.Outcome, stopped, err error) {
	if err := j.checkTaskBudget(); err != nil {
		return out, nil, err
	}
	working, cancel := within(ctx, j.working)
	defer cancel(nil)
	if j.tree == nil {
		err = j.takeSlot(working)
	}
	if err == nil {
		err = j.Repo.Fetch(working, j.change())
	}
	if err == nil {
		err = j.tree.Checkout(working, j.Commit, false)
	}
	if err == nil {
		err = j.tree.Isolate(working)
	}
	if err != nil {
		return out, nil, err
	}
	defer func() { _ = j.tree.EndIsolation(context.WithoutCancel(ctx)) }() // the next Checkout tries again
	diff, err := j.Repo.Diff(working, j.change(), "--patch")
	if err != nil {
		return out, nil, err
	}
	out, stopped = j.turn(ctx, a, driver.Turn{Prompt: j.reviewPrompt(diff), Review: true})
	return out, stopped, nil
}

var verdictLine = lazyregexp.New(`(?i)^(?:verdict:[\s*_` + "`" + `]*)?(approved?|lgtm|changes|changes requested|request changes|reject(?:ed)?)$`)

// verdictIn returns the verdict in the last line of a review.
func verdictIn(message string) (approved, ok bool) {
	m := verdictLine().FindStringSubmatch(strings.TrimRight(lastLine(message), ".!*_` "))
	if m == nil {
		return false, false
	}
	word := strings.ToLower(m[1])
	return strings.HasPrefix(word, "approve") || word == "lgtm", true
}

// lastLine returns the last line of a message that has any text, without Markdown emphasis around it.
func lastLine(message string) string {
	const decoration = " \t\r\n*_`#"
	message = strings.TrimRight(message, decoration)
	return strings.TrimLeft(message[strings.LastIndexByte(message, '\n')+1:], decoration)
}
