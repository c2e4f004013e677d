package repo

// These functions compare the user's checkout with the crew's work. They only read it.

import (
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// DatedPrefix begins the name of a default target branch.
const DatedPrefix = "crew/"

// plainName matches the branch names that are safe in a shell line and in a ref pattern.
var plainName = lazyregexp.New(`^[\pL\d][\pL\d_./+-]*$`)

// Uncommitted returns the checkout's changed and untracked files that no worktree receives. It omits ignored files.
func (r *Repo) Uncommitted(ctx context.Context) (files []string, err error) {
	out, err := r.git(ctx, "status", "--porcelain", "-z", "--no-renames", "--untracked-files=all")
	if err != nil {
		return nil, err
	}
	included, err := r.includedFiles(ctx)
	slices.Sort(included)
	for _, entry := range paths(out) {
		file := entry[len("XY "):]
		if _, copied := slices.BinarySearch(included, file); !copied && file != includeFile {
			files = append(files, file)
		}
	}
	slices.Sort(files)
	return slices.Compact(files), err
}

// MergeCommand returns the command that merges a target, which has the commit, into the checkout. It returns "" if
// HEAD has the target's changes, or if the branch is not a crew's own, such as main.
func (h *History) MergeCommand(ctx context.Context, branch, commit string) string {
	if !plainName().MatchString(branch) {
		return ""
	}
	if !strings.HasPrefix(branch, DatedPrefix) && !h.repo.CreatedByCrew(ctx, branch) {
		return ""
	}
	refs := h.list(ctx, "for-each-ref", "--format=%(refname)", "--contains="+commit, heads+branch, "refs/remotes/*/"+branch)
	if len(refs) == 0 || h.Absorbed(ctx, "HEAD", refs[0]) {
		return ""
	}
	if remote, ok := strings.CutPrefix(refs[0], "refs/remotes/"); ok {
		return "git pull --no-rebase " + strings.TrimSuffix(remote, "/"+branch) + " " + branch
	}
	return "git merge " + branch
}

// CurrentBranch returns the checkout's branch, or "" for a detached HEAD.
func (r *Repo) CurrentBranch(ctx context.Context) string {
	branch, _ := r.git(ctx, "branch", "--show-current") // the next command meets the same error
	return branch
}

// CanAdvance reports whether a target may move from tip to head, which must have all its changes. Only a
// crew's own branch advances, because a branch such as main must not receive whatever is checked out.
func (r *Repo) CanAdvance(ctx context.Context, branch, tip, head string) bool {
	own := strings.HasPrefix(branch, DatedPrefix) || r.CreatedByCrew(ctx, branch)
	return own && r.History().Absorbed(ctx, head, tip)
}

// KnownTarget returns the branch that a [Repo.TargetID] names, and its tip, without a fetch. The tip is ""
// if this clone does not have that target.
func (r *Repo) KnownTarget(ctx context.Context, id string) (branch, tip string) {
	store, branch, _ := strings.Cut(id, ":")
	branch, _, _ = strings.Cut(branch, ":")
	switch store {
	case "clone-" + r.CloneID():
		tip, _ = r.resolve(ctx, heads+branch)
	case "remote":
		tip, _ = r.git(ctx, "for-each-ref", "--count=1", "--sort=-committerdate", "--format=%(objectname)", "refs/remotes/*/"+branch)
	}
	return branch, tip
}
