package repo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// trailer names the task in each commit that a crew puts on the target branch.
const trailer = "Quorate-Task"

// TaskTrailer returns the line by which [Repo.Merged] finds a task's commit.
func TaskTrailer(task string) string { return trailer + ": " + task }

// ValidBranch reports whether a branch can have the name.
func (r *Repo) ValidBranch(ctx context.Context, name string) bool {
	_, err := r.git(ctx, "check-ref-format", heads+name)
	return err == nil && name != "HEAD" && !strings.HasPrefix(name, "-")
}

// CheckTarget returns an error if the branch cannot be a target.
func (r *Repo) CheckTarget(ctx context.Context, branch string) error {
	if !r.ValidBranch(ctx, branch) {
		return fmt.Errorf("%q is not a valid branch name", branch)
	}
	if r.Remote != "" {
		return nil
	}
	dir, err := r.checkedOut(ctx, branch)
	if dir != "" {
		return fmt.Errorf("%w: %s is checked out in %s, and a crew never changes a checkout; switch to another branch there, or choose another target with --into", ErrBlocked, branch, dir)
	}
	return err
}

// Tip returns the target branch's commit, or "" if the branch does not exist.
func (r *Repo) Tip(ctx context.Context, branch string) (string, error) {
	if r.Remote == "" {
		return r.resolve(ctx, heads+branch)
	}
	r.fetching.Lock()
	defer r.fetching.Unlock()
	local := "refs/quorate-crew/fetched"
	_, err := r.network(ctx, "fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-recurse-submodules", "--refmap=", r.Remote, "+"+heads+branch+":"+local+"/"+digest(r.Remote, branch))
	if err != nil && strings.Contains(err.Error(), "couldn't find remote ref") {
		return "", nil
	} else if err != nil {
		return "", fmt.Errorf("%w: %w", ErrRemote, err)
	}
	return r.resolve(ctx, local+"/"+digest(r.Remote, branch))
}

// ExistingTip is like Tip, but returns an error if the branch does not exist.
func (r *Repo) ExistingTip(ctx context.Context, branch string) (string, error) {
	tip, err := r.Tip(ctx, branch)
	if err == nil && tip == "" {
		err = fmt.Errorf("%w: %s was deleted; start the run again to create it", ErrBlocked, branch)
	}
	return tip, err
}

// StartPoint returns the commit from which a missing target branch starts.
func (r *Repo) StartPoint(ctx context.Context, branch string) (string, error) {
	for _, name := range []string{heads + branch, "refs/remotes/origin/" + branch, "HEAD"} {
		if commit, err := r.resolve(ctx, name); commit != "" || err != nil {
			return commit, err
		}
	}
	return "", errors.New("the repository has no commit; create one first")
}

// Move moves the target branch from old to commit. It returns false if the branch was somewhere else.
// An empty old creates the branch. After an error, the branch may have moved. The commit must be checked
// out and set up for the pre-push hook.
func (t *Tree) Move(ctx context.Context, branch, old, commit string) (moved bool, err error) {
	r := t.repo
	if err := r.CheckTarget(ctx, branch); err != nil {
		return false, err
	}
	ctx, refused := context.WithoutCancel(ctx), true // an abandoned push could still arrive
	if r.Remote == "" {
		_, err = r.git(ctx, "update-ref", "--create-reflog", "-m", "quorate crew", heads+branch, commit, old)
	} else {
		if err := t.EndIsolation(ctx); err != nil { // the hooks may use git stash
			return false, err
		}
		err = r.push(ctx, t.hooked, branch, commit, "--force-with-lease="+heads+branch+":"+old)
		refused = !errors.Is(err, ErrRemote) && RejectedBy(err) != PrePush
	}
	if err == nil {
		r.rejected.Store(nil)
		return true, nil
	}
	switch tip, tipErr := r.Tip(ctx, branch); {
	case tipErr != nil:
		return false, tipErr
	case tip != old:
		return false, nil
	case refused:
		return false, r.rejection(err)
	}
	return false, err
}

// maxRejection is how long a remote may reject pushes before that counts as permanent.
const maxRejection = 45 * time.Second

// rejection classifies an update of a branch that was refused.
func (r *Repo) rejection(err error) error {
	r.rejected.CompareAndSwap(nil, new(time.Now()))
	if since := r.rejected.Load(); r.Remote != "" && (since == nil || time.Since(*since) < maxRejection) {
		return fmt.Errorf("%w: %w", ErrRemote, err)
	}
	return fmt.Errorf("%w: %w", ErrBlocked, err)
}

// push sets a branch of the remote. An empty commit deletes it.
func (r *Repo) push(ctx context.Context, run func(context.Context, ...string) (string, error), branch, commit string, options ...string) error {
	args := append([]string{"push", "--porcelain", "--no-follow-tags", "--recurse-submodules=no"}, options...)
	out, err := run(ctx, append(args, r.Remote, commit+":"+heads+branch)...)
	if err == nil || RejectedBy(err) != "" {
		return err
	}
	for line := range strings.SplitSeq(out, "\n") {
		if strings.HasPrefix(line, "!") && strings.Contains(line, "rejected]") {
			err = fmt.Errorf("%s %s: %w", branch, line[strings.LastIndexByte(line, '\t')+1:], err)
			if strings.Contains(line, "[remote rejected]") {
				return &Rejection{Hook: PreReceive, Output: err.Error()}
			}
			return err
		}
	}
	return fmt.Errorf("%w: %w", ErrRemote, err)
}

// Merged returns the commit of task in the history of tip, or "". The search stops at base, which may be empty.
func (r *Repo) Merged(ctx context.Context, tip, base, task string) (string, error) {
	args := []string{"log", "--ignore-missing", "--fixed-strings", "--grep=" + trailer + ": " + task, "--format=%H %(trailers:key=" + trailer + ",valueonly,separator=%x20)", "--end-of-options", tip}
	if base != "" {
		args = append(args, "^"+base)
	}
	out, err := r.git(ctx, append(args, "--")...)
	for line := range strings.SplitSeq(out, "\n") {
		if commit, id, _ := strings.Cut(line, " "); id == task {
			return commit, nil
		}
	}
	return "", err
}

// FromCrew reports whether a crew made the commit, and has therefore tested it.
func (r *Repo) FromCrew(ctx context.Context, commit string) bool {
	out, err := r.git(ctx, "log", "-1", "--format=%(trailers:key="+trailer+")", commit, "--")
	return err == nil && strings.TrimSpace(out) != ""
}
