package hook

import (
	"context"
	"os"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/snapshot"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/node/api"
)

// checkRestores refuses a `quorate hook restore` that would replace another holder's uncommitted content.
func (s *session) checkRestores(ctx context.Context, e coding.Event) (why string, err error) {
	for _, r := range s.script.Restores() {
		t, err := s.tree(ctx, r.Dir, e.Dir)
		if err != nil || !isGitRoot(t.Root) {
			continue
		}
		list, err := s.conflicts(ctx, t, discarding, func([]api.Reservation) []string { return replacedFiles(ctx, t.Root, r) })
		if len(list) > 0 {
			return "`quorate hook restore` would replace another agent's uncommitted work: " +
				refusal(list, "Name only your own files, as in `quorate hook restore FILE`, or ask your user."), err
		}
		if err != nil {
			return "", err
		}
	}
	return "", nil
}

// replacedFiles returns the files whose uncommitted content a restore would replace. It omits clean, empty and
// missing files, so that an agent can bring back the work that it has destroyed. If the restore cannot be
// predicted, it returns all other files.
func replacedFiles(ctx context.Context, root string, r shell.Restore) (files []string) {
	o := snapshot.RestoreOptions{From: r.From, Staged: r.Staged, DryRun: true}
	for _, p := range r.Paths {
		if rel, err := snapshot.RelativePath(root, r.Dir, p); err == nil {
			o.Paths = append(o.Paths, rel)
		}
	}
	plan, err := snapshot.Restore(ctx, root, o)
	states, _ := worktree.Status(ctx, root) // if git fails, so does the restore
	for f, state := range states {
		rel, _ := worktree.Rel(root, f)
		planned := slices.ContainsFunc(plan.Files, func(v snapshot.Version) bool { return string(v.Path) == rel })
		if !planned && !r.Unknown && (err == nil || !o.Selects(snapshot.Path(rel))) {
			continue
		}
		if st, err := os.Lstat(f); err == nil && st.Size() > 0 && state != worktree.Clean {
			files = append(files, f)
		}
	}
	slices.Sort(files)
	return files
}
