package repo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
)

// Work is a task's unmerged change.
type Work struct {
	Task   string `json:"task"`
	Branch string `json:"branch"`
	Commit string `json:"commit"`
	Base   string `json:"base"` // the last commit of the target branch that was merged into the work
}

// ErrMissing means that a task's commit is neither in this clone nor on the remote.
var ErrMissing = errors.New("the task's commit is not in this clone")

// Branch returns the name of a task's branch.
func Branch(task string) string { return "crew-task/" + task }

// sideBranch names a commit of a task that cannot be on the task's own branch.
func sideBranch(task, commit string) string { return Branch(task) + "-" + commit[:8] }

func digest(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:4])
}

// TargetID describes a target branch in the same way in all clones that share it. It leaves out the
// remote's URL, which can differ between hosts. It includes the starting directory, which selects the tests.
func (r *Repo) TargetID(branch string) string {
	if r.Subdir != "" {
		branch += ":dir-" + digest(r.Subdir)
	}
	if r.Remote != "" {
		return "remote:" + branch
	}
	return "clone-" + r.CloneID() + ":" + branch
}

// CloneID returns a short name for this clone.
func (r *Repo) CloneID() string { return digest(r.Clone) }

// keep puts commit on a branch of task, and returns the branch. No commit becomes unreachable: if the
// histories have diverged, the older one gets a side branch. If stale is true, that is commit.
func (r *Repo) keep(ctx context.Context, task, commit string, stale bool) (branch string, err error) {
	branch = Branch(task)
	old, err := r.resolve(ctx, heads+branch)
	if err != nil || old == commit {
		return branch, err
	}
	dir, err := r.checkedOut(ctx, branch)
	if err != nil {
		return "", err
	}
	diverged := old != "" && !r.Contains(ctx, commit, old)
	if dir != "" || diverged && stale {
		branch = sideBranch(task, commit)
		_, err = r.git(ctx, "update-ref", heads+branch, commit)
		return branch, err
	}
	if diverged {
		if _, err := r.git(ctx, "update-ref", heads+sideBranch(task, old), old); err != nil {
			return "", err
		}
	}
	_, err = r.git(ctx, "update-ref", "--create-reflog", heads+branch, commit, old)
	return branch, err
}

// Publish pushes the work, which is checked out and set up, to the remote. It never overwrites another
// host's commits. It returns the work's branch there and, even after an error, its current commit.
func (t *Tree) Publish(ctx context.Context, w Work, m Message) (_ Work, err error) {
	r := t.repo
	if w, err = t.recommit(ctx, w, m); err != nil {
		return w, err
	}
	if err = r.push(ctx, t.hooked, w.Branch, w.Commit); err == nil || errors.Is(err, ErrRemote) || RejectedBy(err) == PrePush {
		return w, err
	}
	w.Branch = sideBranch(w.Task, w.Commit)
	if err = r.push(ctx, t.hooked, w.Branch, w.Commit); err != nil && !errors.Is(err, ErrRemote) {
		err = r.rejection(err)
	}
	return w, err
}

// Fetch makes the work's commit available in this clone.
func (r *Repo) Fetch(ctx context.Context, w Work) error {
	commit, err := r.resolve(ctx, w.Commit)
	if err == nil && commit == "" && r.Remote != "" {
		if _, err = r.Tip(ctx, w.Branch); err == nil {
			commit, err = r.resolve(ctx, w.Commit)
		}
	}
	if err == nil && commit == "" {
		return ErrMissing
	}
	return err
}

// Latest returns the commit from which a task continues, or "" if it has no work yet. That is the
// recorded commit, unless a person or the recovery after a crash has changed the task's branch since.
func (r *Repo) Latest(ctx context.Context, w Work) (string, error) {
	local, err := r.resolve(ctx, heads+Branch(w.Task))
	if err != nil || w.Commit == "" {
		return local, err
	}
	earlier, _ := r.git(ctx, "rev-list", "--walk-reflogs", heads+Branch(w.Task), "--") // the branch may not exist
	rewritten := local != "" && (r.Remote == "" || strings.Contains(earlier, w.Commit)) && !r.Contains(ctx, w.Commit, local)
	if rewritten || local != "" && r.Contains(ctx, local, w.Commit) {
		return local, nil
	}
	return w.Commit, r.Fetch(ctx, w)
}

// Delete deletes the branch of merged work. It keeps a branch that has other commits or is checked out.
func (r *Repo) Delete(ctx context.Context, w Work) (err error) {
	if r.Remote != "" {
		err = r.push(ctx, r.network, w.Branch, "", "--force-with-lease="+heads+w.Branch+":"+w.Commit)
	}
	local, _ := r.resolve(ctx, heads+w.Branch) // after an error, the branch is kept
	if dir, listErr := r.checkedOut(ctx, w.Branch); listErr != nil || dir != "" || local == "" || !r.Contains(ctx, w.Commit, local) {
		return errors.Join(err, listErr)
	}
	_, localErr := r.git(ctx, "update-ref", "-d", heads+w.Branch, local)
	return errors.Join(err, localErr)
}

// forkPoint returns the commit that the work's own changes are relative to. It is not in the history of
// tip if the target was rewritten or replaced: commits that were dropped from it must not return.
func (r *Repo) forkPoint(ctx context.Context, w Work, tip string) (string, error) {
	if w.Base != "" && r.Contains(ctx, w.Commit, w.Base) && !r.Contains(ctx, tip, w.Base) {
		return w.Base, nil
	}
	return r.git(ctx, "merge-base", w.Commit, tip)
}

// Diff returns the work's own changes, which are empty if it changes no file. The format is an option
// of git diff, such as --patch or --stat.
func (r *Repo) Diff(ctx context.Context, w Work, format string) (string, error) {
	base, err := r.forkPoint(ctx, w, w.Base)
	if err != nil {
		return "", err
	}
	return r.git(ctx, "diff", "--no-ext-diff", "--no-textconv", format, base, w.Commit, "--")
}

// Unresolved returns those of the files that have conflict markers in commit.
func (r *Repo) Unresolved(ctx context.Context, commit string, files []string) (list []string, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	// The markers of a merge by Sync name HEAD or a commit.
	args := []string{"--literal-pathspecs", "grep", "--files-with-matches", "-z", "--full-name", "-E", "-e", `^(<{7,} HEAD|>{7,} [0-9a-f]{7})`, commit, "--"}
	out, err := r.git(ctx, append(args, files...)...)
	if exitedWith(err, 1) {
		return nil, nil
	}
	for _, p := range paths(out) {
		list = append(list, strings.TrimPrefix(p, commit+":"))
	}
	return list, err
}
