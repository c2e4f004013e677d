package repo

// An agent can leave work outside its files: in its stash, or on a branch. Both move from the private
// directory to the repository when the turn is saved. A stash belongs to the task, and returns with its next turn.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

const stashRef = "refs/stash"

// stashRefs returns the prefix of the refs that keep a task's stash between turns. They are never pushed.
func stashRefs(task string) string { return "refs/quorate-crew/stash/" + task + "/" }

// Stash is an entry of a task's stash.
type Stash struct {
	Commit  string
	subject string
}

// Stashes returns the entries that a task's turns in this clone have not applied, oldest first.
func (r *Repo) Stashes(ctx context.Context, task string) (list []Stash, err error) {
	out, err := r.git(ctx, "for-each-ref", "--format=%(objectname) %(subject)", stashRefs(task))
	for line := range strings.Lines(out) {
		commit, subject, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		list = append(list, Stash{commit, subject})
	}
	return list, err
}

// StrayBranches returns the branches on which the last saved turn made commits that the task's work lacks.
func (t *Tree) StrayBranches() []string { return t.stray }

// keepLeftovers copies an isolated worktree's stash, refs and configuration to the repository. commit has the
// worktree's files. It is idempotent.
func (t *Tree) keepLeftovers(ctx context.Context, gitDir, task, commit string) error {
	t.stray = nil
	if !isolated(gitDir) {
		return nil
	}
	private := filepath.Join(gitDir, git.PrivateDir)
	list, err := os.ReadFile(filepath.Join(private, copiedRefsFile))
	if err != nil {
		return err
	}
	copied := map[string]string{}
	for _, ref := range parseRefs(string(list)) {
		copied[ref.name] = ref.object
	}
	if err := t.repo.keepStash(ctx, private, task, commit, copied); err != nil {
		return err
	}
	t.stray, err = t.repo.keepRefs(ctx, private, task, commit, copied)
	return errors.Join(err, t.repo.keepConfig(ctx, private))
}

// keepStash replaces the entries with which the turn began by those that commit lacks.
func (r *Repo) keepStash(ctx context.Context, private, task, commit string, copied map[string]string) error {
	out, err := r.git(ctx, "--git-dir="+private, "rev-list", "--ignore-missing", "--walk-reflogs", stashRef, "--")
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
	for name := range copied {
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

// keepRefs repeats the agent's changes of refs in the repository. The commits of a branch that cannot move get
// a side branch. It returns the branches with work that commit lacks.
func (r *Repo) keepRefs(ctx context.Context, private, task, commit string, copied map[string]string) (stray []string, err error) {
	list, err := r.listRefs(ctx, private)
	if err != nil {
		return nil, err
	}
	r.deleteRefs(ctx, copied, parseRefs(list)) // first, because topic/new cannot be created beside topic
	earlier := slices.Collect(maps.Values(copied))
	changed := slices.DeleteFunc(parseRefs(list), func(ref ref) bool { return ref.target != "" || copied[ref.name] == ref.object })
	for _, ref := range changed {
		if !strings.HasPrefix(ref.name, heads) && !strings.HasPrefix(ref.name, "refs/quorate-crew/") {
			_, _ = r.git(ctx, "update-ref", ref.name, ref.object, copied[ref.name]) // a concurrent change in the repository wins
		}
	}
	for _, ref := range changed {
		branch, isBranch := strings.CutPrefix(ref.name, heads)
		if !isBranch {
			continue
		}
		own, err := r.git(ctx, "rev-list", "-1", ref.object, "--not", commit, "--branches", "--remotes", "--")
		if err != nil {
			return nil, err
		}
		if !r.moveBranch(ctx, branch, copied[ref.name], ref.object) && own != "" {
			branch = sideBranch(task, ref.object)
			if _, err := r.git(ctx, "update-ref", heads+branch, ref.object); err != nil {
				return nil, err
			}
		}
		if own != "" && !slices.Contains(earlier, own) && !r.History().addsNothing(ctx, commit, own) {
			stray = append(stray, branch)
		}
	}
	return stray, nil
}

// deleteRefs deletes the copied refs that do not remain, except checked-out branches and the saved work of tasks.
func (r *Repo) deleteRefs(ctx context.Context, copied map[string]string, remaining []ref) {
	deleted := maps.Clone(copied)
	for _, ref := range remaining {
		delete(deleted, ref.name)
	}
	for _, name := range slices.Sorted(maps.Keys(deleted)) { // origin/HEAD precedes its target
		branch, isBranch := strings.CutPrefix(name, heads)
		savedWork := covers([]string{"refs/quorate-crew/", heads + Branch("")}, name)
		if savedWork || isBranch && r.branchInUse(ctx, branch) {
			continue
		}
		_, _ = r.git(ctx, "update-ref", "--no-deref", "-d", name, deleted[name]) // a concurrent change in the repository wins
	}
}

// branchInUse reports whether a branch may be checked out.
func (r *Repo) branchInUse(ctx context.Context, branch string) bool {
	dir, err := r.checkedOut(ctx, branch)
	return dir != "" || err != nil
}

// moveBranch moves a branch from old to commit unless it is checked out, and reports whether it did. An empty
// old creates the branch.
func (r *Repo) moveBranch(ctx context.Context, branch, old, commit string) bool {
	if old != "" && r.branchInUse(ctx, branch) {
		return false
	}
	_, err := r.git(ctx, "update-ref", heads+branch, commit, old)
	return err == nil
}
