package hook

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/snapshot"
)

// startSnapshots takes snapshots of the working trees whose files the event e has changed or may destroy, and
// returns a function that waits for them. They need no cluster, and run beside the cluster requests unless those
// will free uncommitted files.
func (s *session) startSnapshots(ctx context.Context, e coding.Event) (wait func() error) {
	roots, reason := s.rootsToSave(e)
	done, id := make(chan error, 1), s.id
	save := func() { done <- s.saveSnapshots(ctx, roots, reason+id) }
	if len(roots) == 0 || e.Kind == coding.Limit || e.Kind == coding.End {
		save()
	} else {
		go save()
	}
	return func() error { return <-done }
}

// rootsToSave returns the working trees that need a snapshot, and its reason.
func (s *session) rootsToSave(e coding.Event) (roots []string, reason string) {
	var dirs []string
	reason = "after a tool call of "
	for _, f := range editedFiles(e) {
		// Before an edit, only earlier writes without an after-tool event are unsaved.
		if e.Kind == coding.AfterEdit || s.hasUnreportedWrite() {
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
		if root := gitRoot(dir); !slices.Contains(roots, root) {
			roots = append(roots, root)
		}
	}
	return roots, reason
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
func (s *session) saveSnapshots(ctx context.Context, roots []string, reason string) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.timeout+s.timeout/3) // agents wait only ten seconds
	defer cancel()
	for i, root := range roots {
		if isGitRoot(root) && !slices.Contains(roots[:i], root) {
			if _, saveErr := snapshot.Save(ctx, root, reason); saveErr != nil && isGitRoot(root) { // a command may have removed it
				err = errors.Join(err, saveErr)
			}
		}
	}
	return err
}
