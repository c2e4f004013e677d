package repo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/inspect"
	"github.com/quorate/quorate/node/api/backlog"
)

// Limits of an excerpt, which must fit into the task's checkpoint.
const (
	maxExcerptFiles     = 20
	maxExcerptBytes     = 16 << 10
	maxFileExcerptBytes = 6 << 10
)

// Excerpt returns the start of the work's patch, flagged files first. The cluster stores it, so it omits every file
// that may show a secret. If it omits anything, it ends with the command that prints the whole patch.
func (r *Repo) Excerpt(ctx context.Context, w Work, flags []backlog.Flag) (string, error) {
	base, err := r.forkPoint(ctx, w, w.Base)
	if err != nil {
		return "", err
	}
	files, err := r.Files(ctx, w)
	if err != nil {
		return "", err
	}
	rank := func(f inspect.File) int {
		if slices.ContainsFunc(flags, func(flag backlog.Flag) bool { return flag.Path == f.Path }) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(files, func(a, b inspect.File) int { return rank(a) - rank(b) })
	var out strings.Builder
	complete := 0
	for _, f := range files[:min(len(files), maxExcerptFiles)] {
		patch, isWhole, err := r.fileExcerpt(ctx, base, w.Commit, &f)
		if err != nil {
			return "", err
		}
		if out.Len()+len(patch) > maxExcerptBytes {
			break
		}
		out.WriteString(patch)
		if isWhole {
			complete++
		}
	}
	if complete < len(files) {
		out.WriteString("(for the whole change, run: git diff " + base + " " + w.Commit + ")\n")
	}
	return strings.ToValidUTF8(out.String(), "?"), nil
}

func (r *Repo) fileExcerpt(ctx context.Context, base, commit string, f *inspect.File) (patch string, isWhole bool, err error) {
	if f.Unread {
		return fmt.Sprintf("(%q is too large to show)\n", f.Path), false, nil
	}
	patch, err = r.git(ctx, "--literal-pathspecs", "diff-tree", "-p", "--find-renames", base, commit, "--", cmp.Or(f.OldPath, f.Path), f.Path)
	if err != nil {
		return "", false, err
	}
	isWhole = len(patch) <= maxFileExcerptBytes
	if !isWhole { // cut between lines, because half a secret is not recognized
		patch = patch[:strings.LastIndexByte(patch[:maxFileExcerptBytes], '\n')+1] + "(the rest of this file is not shown)"
	}
	if inspect.MayRevealSecret(f, patch) {
		return fmt.Sprintf("(%q is not shown, because it may contain a secret)\n", f.Path), false, nil
	}
	return patch + "\n", isWhole, nil
}
