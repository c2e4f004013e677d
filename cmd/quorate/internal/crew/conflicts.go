package crew

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
)

// keptPrefix begins the line with which an author accepts a conflicting file as the merge left it.
const keptPrefix = "KEPT:"

// noteConflicts adds the conflicts of a merge to those that earlier turns have not resolved.
func (j *job) noteConflicts(c repo.Conflicts) {
	j.Conflicts = slices.Compact(slices.Sorted(slices.Values(append(c.Files, j.Conflicts...))))
	if len(c.Unmarked) > 0 && j.Unmarked == nil {
		j.Unmarked = map[string]string{}
	}
	maps.Copy(j.Unmarked, c.Unmarked)
}

// conflictPrompt tells the author which conflicts to resolve.
func (j *job) conflictPrompt(report string) string {
	s := "The target branch was merged into your work. Resolve the conflicts in these files, keep the intent of both sides, and remove the conflict markers:\n" + strings.Join(j.Conflicts, "\n")
	if report != "" {
		s += "\nGit reported:\n" + tail(strings.TrimSpace(report), maxChanged)
	}
	if len(j.Unmarked) > 0 {
		s += "\nThese have no markers, because they are binary, or one side deleted or renamed them: " + strings.Join(slices.Sorted(maps.Keys(j.Unmarked)), ", ") +
			". The target's side is commit " + j.Base + ". For each one that is right as it is, put a line \"" + keptPrefix + " PATH\" into your final message."
	}
	return s
}

// checkConflicts reports whether the author has resolved every conflict. If not, it has chosen the next phase.
func (j *job) checkConflicts(ctx context.Context, message string) (resolved bool, err error) {
	marked, err := j.Repo.Unresolved(ctx, j.Commit, j.Conflicts)
	if err != nil {
		return false, err
	}
	now, err := j.Repo.Objects(ctx, j.Commit, slices.Sorted(maps.Keys(j.Unmarked)))
	if err != nil {
		return false, err
	}
	maps.DeleteFunc(j.Unmarked, func(file, object string) bool { return now[file] != object })
	for line := range strings.Lines(message) {
		if _, file, ok := strings.Cut(line, keptPrefix); ok {
			delete(j.Unmarked, strings.Trim(file, " \t\r\n*`\""))
		}
	}
	untouched := slices.Sorted(maps.Keys(j.Unmarked))
	switch j.Conflicts = append(marked, untouched...); {
	case len(marked) > 0:
		return false, j.sendBack(ctx, "conflict markers remain in "+listOf(marked), "Your change still has conflict markers.")
	case len(untouched) > 0:
		j.Conflicts, j.Unmarked = nil, nil // the person decides
		return false, j.ask(ctx, "The agent left a conflict in a binary, deleted or renamed file as it was: "+listOf(untouched)+
			". Merging it may undo another task's change. Say which side is right. The agent's last message: "+message)
	}
	return true, nil
}
