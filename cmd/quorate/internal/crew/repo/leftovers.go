package repo

// An agent can leave work outside its files: in its stash, or on a branch. The stash moves to the repository
// when the turn is saved. It belongs to the task, and returns with its next turn.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

const stashRef = "refs/stash"

// copiedRefsFile, beside a worktree's own stash, lists the refs with which the turn began.
const copiedRefsFile = "copied-refs"

// stashRefs returns the prefix of the refs that keep a task's stash between turns. They are never pushed.
func stashRefs(task string) string { return "refs/quorate-crew/stash/" + task + "/" }

// Stash is an entry of a task's stash.
type Stash struct {
	Commit  string
	ref     string
	subject string
}

// Stashes returns the entries that a task's turns in this clone have not applied, oldest first.
func (r *Repo) Stashes(ctx context.Context, task string) (list []Stash, err error) {
	out, err := r.git(ctx, "for-each-ref", "--format=%(objectname) %(refname) %(subject)", stashRefs(task))
	for line := range strings.Lines(out) {
		commit, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		ref, subject, _ := strings.Cut(rest, " ")
		list = append(list, Stash{commit, ref, subject})
	}
	return list, err
}

// StrayBranches returns the branches on which the last saved turn made commits that the task's work lacks.
func (t *Tree) StrayBranches() []string { return t.stray }

// keepLeftovers copies an isolated worktree's stash to the repository. commit has the worktree's files. It is idempotent.
func (t *Tree) keepLeftovers(ctx context.Context, gitDir, task, commit string) error {
	t.stray = t.strayBranches(ctx, commit)
	switch {
	case usesPrivateDir(gitDir):
		private := filepath.Join(gitDir, git.PrivateDir)
		return errors.Join(t.repo.keepStash(ctx, private, task, commit), t.repo.keepPrivateRefs(ctx, private, task))
	case isolated(gitDir):
		return t.repo.keepStash(ctx, filepath.Join(gitDir, git.StashDir), task, commit)
	}
	return nil
}

// parseRefs returns the object of each ref in lines that begin with "OBJECT NAME".
func parseRefs(list string) map[string]string {
	refs := map[string]string{}
	for line := range strings.Lines(list) {
		if f := strings.Fields(line); len(f) >= 2 {
			refs[f[1]] = f[0]
		}
	}
	return refs
}

// keepStash replaces the entries with which the turn began by those in the git directory dir that commit lacks.
func (r *Repo) keepStash(ctx context.Context, dir, task, commit string) error {
	copied, err := os.ReadFile(filepath.Join(dir, copiedRefsFile))
	if err != nil {
		return err
	}
	out, err := r.git(ctx, "--git-dir="+dir, "rev-list", "--ignore-missing", "--walk-reflogs", stashRef, "--")
	if err != nil {
		return err
	}
	entries := slices.DeleteFunc(strings.Fields(out), func(entry string) bool { return r.applied(ctx, entry, commit) })
	slices.Reverse(entries)
	var updates strings.Builder
	kept := map[string]bool{}
	for i, entry := range entries {
		name := fmt.Sprintf("%s%04d-%.12s", stashRefs(task), i, entry)
		kept[name] = true
		updates.WriteString("update " + name + " " + entry + "\n")
	}
	for name := range parseRefs(string(copied)) {
		if strings.HasPrefix(name, stashRefs(task)) && !kept[name] {
			updates.WriteString("delete " + name + "\n")
		}
	}
	if updates.Len() > 0 {
		_, err = r.run(context.WithoutCancel(ctx), r.Root, updates.String(), settings, "update-ref", "--stdin")
	}
	return err
}

// applied reports whether commit has all changes of a stash entry, as after git stash apply.
func (r *Repo) applied(ctx context.Context, entry, commit string) bool {
	untracked, err := r.resolve(ctx, entry+"^3")
	if untracked != "" {
		_, err = r.git(ctx, "diff-tree", "-r", "--quiet", "--diff-filter=DMT", untracked, commit, "--")
	}
	return err == nil && r.History().addsNothing(ctx, commit, entry)
}

// headLog returns the entries of the worktree's reflog as "COMMIT ACTION", newest first.
func (t *Tree) headLog(ctx context.Context) []string {
	out, _ := t.git(ctx, "log", "--walk-reflogs", "--format=%H %gs", "HEAD", "--") // fails on an orphan branch
	return strings.Split(out, "\n")
}

// strayBranches returns the branches that end in a commit of this turn, and have work that commit lacks. Other
// worktrees change branches too, so only this one's reflog shows which commits are the agent's.
func (t *Tree) strayBranches(ctx context.Context, commit string) (stray []string) {
	log := t.headLog(ctx)
	made := map[string]bool{}
	for _, entry := range log[:max(0, len(log)-t.logged)] {
		object, action, _ := strings.Cut(entry, " ")
		if !strings.HasPrefix(action, "checkout:") && !strings.HasPrefix(action, "reset:") {
			made[object] = true
		}
	}
	if len(made) == 0 {
		return nil
	}
	list, _ := t.git(ctx, "for-each-ref", "--format=%(objectname) %(refname)", "--no-merged", commit, heads) // an error costs only a warning
	for name, object := range parseRefs(list) {
		if made[object] && !t.repo.History().addsNothing(ctx, commit, object) {
			stray = append(stray, strings.TrimPrefix(name, heads))
		}
	}
	slices.Sort(stray)
	return stray
}
