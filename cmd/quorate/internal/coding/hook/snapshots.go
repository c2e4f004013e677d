package hook

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/snapshot"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/node/api"
)

// startSnapshots takes snapshots of the working trees whose files the event e has changed or may destroy, and
// returns a function that waits for them. They need no cluster, and run beside the cluster requests unless those
// will free uncommitted files.
func (s *session) startSnapshots(ctx context.Context, e coding.Event) (wait func() error) {
	if root := worktree.Root(e.Dir); e.Kind == coding.Start && root != "" {
		_, _ = snapshot.List(ctx, root) // moves the snapshots of earlier releases out of the refs that git can push
	}
	roots, reason := s.rootsToSave(ctx, e)
	if len(roots) == 0 {
		return func() error { return nil }
	}
	reserved := editedFiles(e)
	for _, p := range append(s.peers(), s) {
		reserved = append(slices.AppendSeq(reserved, maps.Keys(p.Work)), p.Ignored...)
	}
	s.saving = roots
	done, id := make(chan error, 1), s.id
	save := func() { done <- s.saveSnapshots(ctx, roots, reason+id, reserved) }
	if e.Kind == coding.Limit || e.Kind == coding.End {
		save()
	} else {
		go save()
	}
	return func() error {
		err := <-done
		if err != nil || !slices.ContainsFunc(s.Ignored, func(f string) bool { return !slices.Contains(reserved, f) }) {
			return err
		}
		return s.saveSnapshots(ctx, roots, reason+id, append(reserved, s.Ignored...))
	}
}

// A reserved directory or pattern may cover build output, which must not fill a snapshot.
const (
	maxMatchedFiles = 256
	maxMatchedBytes = 64 << 10 // per file
)

// findReserved updates s.Ignored for the working trees that are being saved. Only the cluster knows the files that
// were reserved without an edit.
func (s *session) findReserved(ctx context.Context, e coding.Event) {
	for _, root := range slices.Compact(slices.Sorted(slices.Values(s.saving))) {
		t, err := s.tree(ctx, root, e.Dir)
		if err != nil || !worktree.IsRoot(root) {
			continue
		}
		held, err := s.reservations(ctx, api.ReservationFilter{Repository: t.Repository})
		if err != nil {
			return // the known files are still saved
		}
		s.Ignored = slices.DeleteFunc(s.Ignored, func(f string) bool { return worktree.Root(filepath.Dir(f)) == root })
		files, _ := removedFiles(ctx, root, shell.GitOp{Ignored: true}, reservedPaths(held)) // if git fails, so does the snapshot
		slices.SortStableFunc(files, func(a, b string) int { return len(a) - len(b) })       // generated files are usually deep in the tree
		named := reservedFiles(t, held)
		for i, f := range files {
			if slices.Contains(named, f) || i < maxMatchedFiles && isSmall(f) {
				s.Ignored = append(s.Ignored, f)
			}
		}
	}
}

func isSmall(file string) bool {
	st, err := os.Lstat(file)
	return err == nil && st.Size() <= maxMatchedBytes
}

// rootsToSave returns the working trees that need a snapshot, and its reason.
func (s *session) rootsToSave(ctx context.Context, e coding.Event) (roots []string, reason string) {
	var dirs []string
	reason = "after a tool call of "
	for _, f := range editedFiles(e) {
		// Before an edit, only ignored files and earlier writes without an after-tool event are unsaved.
		if e.Kind == coding.AfterEdit || s.hasUnreportedWrite() || s.Work[f] == nil && existsIgnored(ctx, f) {
			dirs = append(dirs, filepath.Dir(f))
		}
	}
	switch e.Kind {
	case coding.Edit, coding.Command:
		reason = "before a tool call of "
	case coding.Stop, coding.Limit, coding.End, coding.SubagentStop:
		reason, dirs = "at a stop of ", append(s.editedRoots(), e.Dir)
	}
	if s.script != nil {
		dirs = append(dirs, affectedDirs(e, s.script)...)
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		roots = append(roots, enclosingRoots(dir, e.Dir)...)
	}
	return roots, reason
}

func existsIgnored(ctx context.Context, file string) bool {
	return stamp(file) != "" && len(worktree.WithoutIgnored(ctx, filepath.Dir(file), []string{file})) == 0
}

func (s *session) hasUnreportedWrite() bool {
	for f, w := range s.Work {
		if w.Pending && !w.awaitsWrite(f) {
			return true
		}
	}
	return false
}

// affectedDirs returns the directories in which a command may change files.
func affectedDirs(e coding.Event, script *shell.Script) (dirs []string) {
	if script.Err != nil || script.Opaque() {
		dirs = append(dirs, e.CommandDir, e.Dir)
	}
	for _, op := range script.Git() {
		dirs = append(dirs, op.Dir)
	}
	for _, w := range resolveWrites(script.Writes()) {
		if w.Tree {
			dirs = append(dirs, w.Path, e.Dir)
		} else {
			dirs = append(dirs, filepath.Dir(w.Path))
		}
	}
	return dirs
}

// saveSnapshots takes a snapshot of each root that is a git working tree.
func (s *session) saveSnapshots(ctx context.Context, roots []string, reason string, reserved []string) (err error) {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), s.saveBy)
	defer cancel()
	for i, root := range roots {
		if worktree.IsRoot(root) && !slices.Contains(roots[:i], root) {
			if _, saveErr := snapshot.Save(ctx, root, reason, reserved...); saveErr != nil && worktree.IsRoot(root) { // a command may have removed it
				err = errors.Join(err, saveErr)
			}
		}
	}
	return err
}

// checkRestores refuses a `quorate hook restore` that would replace another holder's uncommitted content.
func (s *session) checkRestores(ctx context.Context, e coding.Event) (why string, err error) {
	for _, r := range s.script.Restores() {
		root := worktree.Root(r.Dir)
		for _, dir := range append(s.rootsBelow(root), root) {
			t, err := s.tree(ctx, dir, e.Dir)
			if err != nil || !worktree.IsRoot(t.Root) {
				continue
			}
			list, err := s.conflicts(ctx, t, discarding, func(held []api.Reservation) []string {
				return replacedFiles(ctx, root, r, uncommittedFiles(ctx, t, held))
			})
			if len(list) > 0 {
				return "`quorate hook restore` would replace another agent's uncommitted work: " +
					refusal(list, "Name only your own files, as in `quorate hook restore FILE`, or ask your user."), err
			}
			if err != nil {
				return "", err
			}
		}
	}
	return "", nil
}

// replacedFiles returns the files whose uncommitted content a restore would replace. It omits clean, empty and
// missing files, so that an agent can bring back the work that it has destroyed. If the restore cannot be
// predicted, it returns all other files.
func replacedFiles(ctx context.Context, root string, r shell.Restore, uncommitted []string) (files []string) {
	o := snapshot.RestoreOptions{From: r.From, Staged: r.Staged, DryRun: true}
	for _, p := range r.Paths {
		if rel, err := snapshot.RelativePath(root, r.Dir, p); err == nil {
			o.Paths = append(o.Paths, rel)
		}
	}
	plan, err := snapshot.Restore(ctx, root, o)
	for _, f := range uncommitted {
		rel, _ := worktree.Rel(root, f)
		planned := slices.ContainsFunc(plan.Files, func(v snapshot.Version) bool { return string(v.Path) == rel })
		if !planned && !r.Unknown && (err == nil || !o.Selects(snapshot.Path(rel))) {
			continue
		}
		if st, err := os.Lstat(f); err == nil && st.Size() > 0 {
			files = append(files, f)
		}
	}
	slices.Sort(files)
	return files
}
