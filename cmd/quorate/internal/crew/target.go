package crew

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// datedPrefix begins the name of a default target branch.
const datedPrefix = "crew/"

// defaultTarget returns today's branch, unless the unfinished tasks belong to an earlier run whose
// branch the user has not merged yet. A run that restarts after midnight thus keeps its target.
func (r *runner) defaultTarget(ctx context.Context, tasks []api.Task) string {
	into := datedPrefix + time.Now().Format(time.DateOnly)
	oldest := slices.IndexFunc(tasks, func(t api.Task) bool { return !finished(&t) })
	if oldest < 0 {
		return into
	}
	last, newest := "", tasks[oldest].CreatedAt
	for i := range tasks {
		if s := backlog.StateOf(&tasks[i]); strings.HasPrefix(s.Into, datedPrefix) && tasks[i].UpdatedAt.After(newest) {
			last, newest = s.Into, tasks[i].UpdatedAt
		}
	}
	if last == "" {
		return into
	}
	tip, _ := r.Repo.Tip(ctx, last) // the caller meets the same error
	if tip == "" || r.Repo.FromCrew(ctx, tip) && r.Repo.Contains(ctx, "HEAD", tip) {
		return into
	}
	return last
}
