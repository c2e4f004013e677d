package repo

import (
	"context"
	"fmt"
	"strings"
)

// maxNamedCommits limits the commits that one description names. The rest are counted.
const maxNamedCommits = 10

// Bypass describes what a target has gained and lost between two tips, apart from a merge queue's commits. It
// returns "" if there is nothing.
func (r *Repo) Bypass(ctx context.Context, old, tip string) (string, error) {
	gained, err := r.nameCommits(ctx, old, tip, false)
	if err != nil {
		return "", err
	}
	lost, err := r.nameCommits(ctx, tip, old, true)
	var parts []string
	if gained != "" {
		parts = append(parts, "gained "+gained)
	}
	if lost != "" {
		parts = append(parts, "lost "+lost)
	}
	return strings.Join(parts, "; it "), err
}

// OnTarget names the commits of unmerged work that tip already has. It returns "" if there are none, or if
// this clone lacks the work.
func (r *Repo) OnTarget(ctx context.Context, w Work, tip string) string {
	shared, err := r.git(ctx, "merge-base", "--end-of-options", w.Commit, tip)
	if err != nil || w.Base == "" || shared == w.Base {
		return ""
	}
	names, _ := r.nameCommits(ctx, w.Base, shared, false) // fails if the base is missing
	return names
}

// nameCommits names the commits in from..to, newest first. It includes those of a merge queue only with merged.
func (r *Repo) nameCommits(ctx context.Context, from, to string, merged bool) (string, error) {
	format := "--format=%H%x00%(trailers:key=" + trailer + ",valueonly,separator=%x20)%x00%<(60,trunc)%s"
	out, err := r.git(ctx, "log", format, "--end-of-options", from+".."+to, "--")
	var names []string
	for line := range strings.Lines(out) {
		commit, rest, _ := strings.Cut(line, "\x00")
		task, subject, _ := strings.Cut(rest, "\x00")
		if task == "" || merged {
			names = append(names, fmt.Sprintf("%.12s (%s)", commit, strings.TrimSpace(subject)))
		}
	}
	if more := len(names) - maxNamedCommits; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamedCommits], ", "), more), err
	}
	return strings.Join(names, ", "), err
}
