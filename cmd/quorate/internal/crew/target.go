package crew

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// defaultTarget returns today's branch, unless the unfinished tasks belong to an earlier run whose
// branch the user has not merged yet. A run that restarts after midnight thus keeps its target.
func (r *runner) defaultTarget(ctx context.Context, tasks []api.Task) string {
	into := repo.DatedPrefix + time.Now().Format(time.DateOnly)
	oldest := slices.IndexFunc(tasks, func(t api.Task) bool { return !finished(&t) })
	if oldest < 0 {
		return into
	}
	last, newest := "", tasks[oldest].CreatedAt
	for i := range tasks {
		if s := backlog.StateOf(&tasks[i]); strings.HasPrefix(s.Into, repo.DatedPrefix) && tasks[i].UpdatedAt.After(newest) {
			last, newest = s.Into, tasks[i].UpdatedAt
		}
	}
	if last == "" {
		return into
	}
	tip, _ := r.Repo.Tip(ctx, last) // the caller meets the same error
	if tip == "" || r.Repo.FromCrew(ctx, tip) && r.Repo.History().Absorbed(ctx, "HEAD", tip) {
		return into
	}
	return last
}

// chooseBase returns the target's tip, which is empty for a new target, and the commit on which the run
// starts. That is HEAD if the user has merged the target. Only a crew's own branch advances, because a
// branch such as main must not receive whatever is checked out.
func (r *runner) chooseBase(ctx context.Context) (tip, base string, err error) {
	tip, err = r.Repo.Tip(ctx, r.Into)
	base = tip
	if err == nil && tip == "" {
		base, err = r.Repo.StartPoint(ctx, r.Into)
	}
	if err != nil {
		return "", "", err
	}
	head, behind, err := r.Repo.Behind(ctx, base)
	if err != nil || behind == 0 {
		return tip, base, err
	}
	own := strings.HasPrefix(r.Into, repo.DatedPrefix) || r.Repo.CreatedByCrew(ctx, r.Into)
	if own && r.Repo.History().Absorbed(ctx, head, base) {
		r.say("%s was merged, and advances from %.12s to HEAD.", r.Into, base)
		return tip, head, nil
	}
	r.say("%s is %d commit(s) behind HEAD, which the agents will not see. Merge HEAD into it, or choose a new target with --into.", r.Into, behind)
	return tip, base, nil
}
