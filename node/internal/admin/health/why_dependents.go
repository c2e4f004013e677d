package health

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
)

// maxDependencyReads limits the tasks that are read to find where a pipeline has failed.
const maxDependencyReads = 256

func endedByDependency(t *api.Task) bool {
	return endedIncomplete(t) && len(t.After) > 0 && cause.DependencyFailed.Matches(t.CauseCode, t.LastError)
}

func endedIncomplete(t *api.Task) bool { return t.CompletedAt != nil && t.State != "completed" }

// whyDependencyFailed describes the current state of the dependencies that have ended a task, and names the retry
// that covers the task.
func (n *Health) whyDependencyFailed(ctx context.Context, t *api.Task) (details []string) {
	var failed, recovered []string
	queue := slices.Clone(t.After)
	for i := 0; i < len(queue); i++ {
		id := queue[i]
		if i == maxDependencyReads {
			return []string{"its pipeline is too long to search; continue at task " + id}
		}
		dependency, err := n.tasks.Task(ctx, id, 0)
		switch {
		case err != nil:
			return []string{fmt.Sprintf("its dependency %s cannot be read; if that task was deleted, submit this task again without it", id)}
		case endedByDependency(&dependency):
			queue = append(queue, slices.DeleteFunc(dependency.After, func(id string) bool { return slices.Contains(queue, id) })...)
			continue
		case endedIncomplete(&dependency):
			failed = append(failed, id)
		default:
			recovered = append(recovered, id)
		}
		if len(details) < maxAwaitedShown {
			details = append(details, fmt.Sprintf("its dependency %s is now %s", id, dependency.State))
		}
	}
	// A task between t and a recovered dependency needs a retry too.
	if direct := len(queue) == len(t.After); len(failed) == 0 || !direct {
		failed = append(failed, recovered...)
	}
	return append(details, pipelineAdvice(failed...))
}

// whyDependentsFailed names the retry of a pipeline if a task's failure has ended another task. It reads one page.
func (n *Health) whyDependentsFailed(ctx context.Context, t *api.Task) []string {
	if !endedIncomplete(t) || t.CreatedByStep || endedByDependency(t) {
		return nil
	}
	f := api.TaskFilter{FleetID: t.FleetID, States: []string{"failed", "cancelled"}, Since: t.CreatedAt, Partial: true}
	page, _ := n.tasks.Tasks(ctx, f) // on error, omit the detail
	if slices.ContainsFunc(page.Tasks, func(d api.Task) bool { return endedByDependency(&d) && slices.Contains(d.After, t.TaskID) }) {
		return []string{pipelineAdvice(t.TaskID)}
	}
	return nil
}

func pipelineAdvice(roots ...string) string {
	return fmt.Sprintf("to retry the failed part of the pipeline, run: quorate task retry %s --dependents", strings.Join(roots, " "))
}
