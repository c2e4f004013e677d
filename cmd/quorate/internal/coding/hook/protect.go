package hook

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

// maxShellReservations limits the files that one shell command reserves. Further files are only checked.
const maxShellReservations = 256

// protect checks an edit or a command against the work of other agents, and reserves the files that it writes.
// If the tool call must be denied, protect returns the reason.
func (s *session) protect(ctx context.Context, e coding.Event) (why string, err error) {
	files := editedFiles(e)
	var writes []shell.Write
	var ops []shell.GitOp
	if s.script != nil {
		writes, ops = resolveWrites(s.script.Writes()), resolveOps(s.script.Git())
	}
	s.noteCommit(ctx, e, ops)
	for _, op := range ops {
		for _, part := range s.perTree(ctx, op) {
			if why, err = s.checkGit(ctx, e, part, err); why != "" {
				return why, err
			}
		}
	}
	if s.run.crew {
		return "", nil
	}
	if err == nil && s.script != nil {
		if why, err = s.checkRestores(ctx, e); why != "" {
			return why, err
		}
	}
	if err == nil {
		if why, err = s.checkWrites(ctx, e, writes); why != "" {
			return why, err
		}
	}
	files = append(files, s.reservable(ctx, e, writes)...)
	why, reserveErr := s.reserveChanges(ctx, e, s.byTree(ctx, files, e.Dir))
	if why == "" {
		s.noteReverts(writes, ops)
	}
	if err == nil {
		err = reserveErr
	}
	if why == "" && err == nil {
		err = s.refresh(ctx, false)
	}
	return why, err
}

// resolveWrites resolves symbolic links. Deleting or replacing a link does not affect its target.
func resolveWrites(writes []shell.Write) []shell.Write {
	writes = slices.Clone(writes)
	for i := range writes {
		if w := &writes[i]; w.Delete || w.Replace {
			w.Path = worktree.ResolveParent("", w.Path)
		} else {
			w.Path = worktree.Resolve("", w.Path)
		}
	}
	return writes
}

func resolveOps(ops []shell.GitOp) []shell.GitOp {
	ops = slices.Clone(ops)
	for i := range ops {
		op := &ops[i]
		op.Dir = worktree.Resolve("", op.Dir)
		op.Paths = resolvePathspecs(op.Dir, op.Paths)
		op.Except = resolvePathspecs(op.Dir, op.Except)
		op.Stages.Unstaged = resolvePathspecs(op.Dir, op.Stages.Unstaged)
	}
	return ops
}

// resolvePathspecs resolves symbolic links. A pathspec names a link itself, unless the command runs below that link.
func resolvePathspecs(dir string, specs []string) (resolved []string) {
	for _, p := range specs {
		target := worktree.Resolve("", p)
		if target != dir && !within(target, dir) {
			target = worktree.ResolveParent("", p)
		}
		resolved = append(resolved, target)
	}
	return resolved
}

// noteCommit records that the session may be about to commit, so that the pre-commit check knows who commits. An
// alias or a script can commit too, so the word is enough.
func (s *session) noteCommit(ctx context.Context, e coding.Event, ops []shell.GitOp) {
	dir := e.CommandDir
	if i := slices.IndexFunc(ops, func(op shell.GitOp) bool { return op.Name == "commit" }); i >= 0 {
		dir = ops[i].Dir
	} else if !strings.Contains(e.Command, "commit") {
		return
	}
	if t, err := s.tree(ctx, dir, e.Dir); err == nil {
		s.CommitsIn, s.Commits = t.Root, time.Now()
	}
}

// noteReverts marks the session's files that it deletes or restores by name. Their changes are not lost work.
func (s *session) noteReverts(writes []shell.Write, ops []shell.GitOp) {
	for f, w := range s.Work {
		w.Reverted = w.Reverted || slices.ContainsFunc(writes, func(x shell.Write) bool { return x.Delete && x.Covers(f) }) ||
			slices.ContainsFunc(ops, func(op shell.GitOp) bool {
				return op.Name != "stash" && op.Discards() && slices.Contains(op.Paths, f)
			})
	}
}

// reservable returns the files that a command writes by name, except ignored ones such as logs and build output.
// It keeps those that the session has reserved, so that they are saved.
func (s *session) reservable(ctx context.Context, e coding.Event, writes []shell.Write) (files []string) {
	for _, w := range writes {
		if st, err := os.Lstat(w.Path); len(files) < maxShellReservations && (err == nil && !st.IsDir() || err != nil && !w.Delete && !w.Tree) {
			files = append(files, w.Path)
		}
	}
	list := s.byTree(ctx, files, e.Dir)
	files = nil
	for _, c := range list {
		kept := worktree.WithoutIgnored(ctx, c.tree.Root, c.files)
		if len(kept) < len(c.files) && !s.Offline {
			own, _ := s.reservations(ctx, api.ReservationFilter{Repository: c.tree.Repository, AgentID: s.id}) // checkWrites reports an outage
			matches, _ := s.match(ctx, c.tree, own, c.files)
			for _, m := range matches {
				kept = append(kept, filepath.Join(c.tree.Root, m.path))
			}
		}
		files = append(files, kept...)
	}
	return files
}

// checkWrites refuses a command that writes, moves or deletes another holder's file, or a directory around it.
func (s *session) checkWrites(ctx context.Context, e coding.Event, writes []shell.Write) (why string, err error) {
	for _, t := range s.writtenTrees(ctx, e, writes) {
		list, err := s.conflicts(ctx, t, writing, func(held []api.Reservation) []string { return writtenFiles(ctx, t, writes, held) })
		if len(list) > 0 || err != nil {
			return refusal(list, refusalAdvice), err
		}
	}
	return "", nil
}

// writtenTrees returns the working trees that contain a written path, and the known ones below a written directory.
func (s *session) writtenTrees(ctx context.Context, e coding.Event, writes []shell.Write) (trees []worktree.Tree) {
	dirs := map[string]bool{}
	for _, w := range writes {
		if !w.Tree {
			dirs[filepath.Dir(w.Path)] = true
			continue
		}
		dirs[w.Path] = true
		for _, root := range s.rootsBelow(w.Path) {
			dirs[root] = true
		}
	}
	for dir := range dirs {
		if t, err := s.tree(ctx, dir, e.Dir); err == nil && !slices.Contains(trees, t) {
			trees = append(trees, t)
		}
	}
	return trees
}

// writtenFiles returns the files of a working tree that the writes name. For a directory, these are the reserved
// and the uncommitted files in it.
func writtenFiles(ctx context.Context, t worktree.Tree, writes []shell.Write, held []api.Reservation) (files []string) {
	var dirs []shell.Write
	for _, w := range writes {
		if w.Tree {
			dirs = append(dirs, w)
		}
		if st, err := os.Lstat(w.Path); within(t.Root, w.Path) && (!w.Tree || err == nil && !st.IsDir()) {
			files = append(files, w.Path)
		}
	}
	if len(dirs) == 0 {
		return files
	}
	for _, f := range append(reservedFiles(t, held), uncommittedFiles(ctx, t, held)...) {
		if slices.ContainsFunc(dirs, func(w shell.Write) bool { return w.Covers(f) }) {
			files = append(files, f)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// reservedFiles returns the files and directories that reservations name without wildcards.
func reservedFiles(t worktree.Tree, held []api.Reservation) (files []string) {
	for _, p := range reservedPaths(held) {
		if p = strings.TrimSuffix(p, "/**"); !strings.ContainsAny(p, "*?") {
			files = append(files, filepath.Join(t.Root, p))
		}
	}
	return files
}

func reservedPaths(held []api.Reservation) (paths []string) {
	for i := range held {
		paths = append(paths, held[i].Paths...)
	}
	return paths
}

// checkGit refuses a git command that would discard, move, stage or commit another holder's uncommitted files. If an
// earlier cluster request has failed with the given error, it makes only the checks that need no cluster.
func (s *session) checkGit(ctx context.Context, e coding.Event, op shell.GitOp, failed error) (why string, err error) {
	t, err := s.tree(ctx, op.Dir, e.Dir)
	if err != nil || !worktree.IsRoot(t.Root) {
		return "", failed
	}
	command := "`" + display.Short(redactedExcerpt(op.Command, MaxExcerpt), 80) + "`"
	if op.Name == "stash" && s.run.crew && git.HasPrivateStash(ctx, t.Root) {
		if op.Discards() { // restoring an entry is safe
			why = command + " is refused: a crew does not merge stashed work, or pass it to another host. Save your changes with `git diff > FILE` instead."
		}
		return why, failed
	}
	if op.Name == "stash" {
		if other := s.stashSharer(ctx, t, failed == nil); other != "" {
			return fmt.Sprintf("%s is refused: all working trees of a repository share one stash, and %s. You could lose or apply each other's changes. "+
				"Commit your changes instead, or save them with `git diff > FILE`.", command, other), failed
		}
	}
	touchesFiles := op.Discards() || op.Switch || op.Stages.Any()
	if failed != nil || s.run.crew || !touchesFiles {
		return "", failed
	}
	list, err := s.conflicts(ctx, t, discarding, func(held []api.Reservation) []string { return touchedFiles(ctx, t, op, held) })
	namesFiles := len(op.Paths) > 0 && !slices.Contains(op.Paths, t.Root)
	if op.Stages.Any() && (namesFiles || !op.Stages.Tracked) { // or else no holder of a shared file could commit it
		list = slices.DeleteFunc(list, func(c conflict) bool { return c.reservation != nil && c.reservation.Mode == api.ModeShared })
	}
	if len(list) == 0 {
		return "", err
	}
	if dir, inside := worktree.Rel(worktree.Root(e.Dir), t.Root); inside {
		for i := range list {
			list[i].path = path.Join(dir, list[i].path)
		}
	}
	verb, advice := "discard", "Name only your own files, as in `git restore FILE`, or wait until that agent has committed."
	switch {
	case op.Name == "commit":
		verb, advice = "commit", "Name only your own files, as in `git commit FILE`."
	case op.Stages.Any():
		verb, advice = "stage", "Name only your own files, as in `git add FILE`."
	case !op.Discards():
		verb, advice = "change the branch under", "Use a working tree of your own (`git worktree add`), or wait until that agent has committed."
	}
	return fmt.Sprintf("%s would %s another agent's uncommitted work: %s", command, verb, refusal(list, advice)), err
}

// touchedFiles returns the uncommitted files that a git operation affects. If git cannot list them in
// time, every reserved file counts as uncommitted.
func touchedFiles(ctx context.Context, t worktree.Tree, op shell.GitOp, held []api.Reservation) (files []string) {
	if op.Stages.Any() {
		return stagedFiles(ctx, t, op, held)
	}
	if op.Branch != "" && !op.Tracked {
		if current, _ := git.Output(ctx, t.Root, "branch", "--show-current"); current == op.Branch {
			return nil
		}
	}
	states, err := worktree.Status(ctx, t.Root)
	if err == nil && (op.Untracked || op.Ignored) {
		files, err = removedFiles(ctx, t.Root, op, reservedPaths(held))
		files = slices.DeleteFunc(files, func(f string) bool { return !op.Covers(f) })
	}
	if err != nil {
		return slices.DeleteFunc(reservedFiles(t, held), func(f string) bool { return !op.Switch && !op.Covers(f) })
	}
	for f, state := range states {
		if op.Switch || op.Covers(f) && state == worktree.Modified && op.Tracked {
			files = append(files, f)
		}
	}
	slices.Sort(files)
	return files
}

// stagedFiles is touchedFiles for an operation that stages or commits.
func stagedFiles(ctx context.Context, t worktree.Tree, op shell.GitOp, held []api.Reservation) (files []string) {
	var states map[string]worktree.State
	var index []string
	var err error
	if op.Stages.Tracked {
		states, err = worktree.Status(ctx, t.Root)
	}
	if err == nil && op.Stages.Ignored {
		files, err = removedFiles(ctx, t.Root, shell.GitOp{Ignored: true}, reservedPaths(held))
	}
	if err == nil && op.Stages.Index {
		index, err = worktree.Staged(ctx, t.Root)
	}
	if err != nil {
		files = reservedFiles(t, held)
	}
	for f, state := range states {
		if state == worktree.Modified || op.Stages.Untracked {
			files = append(files, f)
		}
	}
	files = slices.DeleteFunc(files, func(f string) bool { return !op.Covers(f) })
	files = append(files, slices.DeleteFunc(index, func(f string) bool { return !op.Stages.CommitsStaged(f) })...)
	slices.Sort(files)
	return slices.Compact(files)
}

// removedFiles returns the untracked and ignored files among paths that are of a kind that op removes.
func removedFiles(ctx context.Context, root string, op shell.GitOp, paths []string) ([]string, error) {
	options := []string{"--others"}
	if !op.Untracked {
		options = append(options, "--ignored")
	}
	if op.Untracked != op.Ignored {
		options = append(options, "--exclude-standard")
	}
	for _, pattern := range op.Excludes {
		options = append(options, "--exclude="+pattern)
	}
	return worktree.List(ctx, root, paths, options...)
}

// uncommittedFiles returns the modified and untracked files, and the reserved ignored ones. It returns none outside git.
func uncommittedFiles(ctx context.Context, t worktree.Tree, held []api.Reservation) []string {
	states, _ := worktree.Status(ctx, t.Root)
	ignored, _ := removedFiles(ctx, t.Root, shell.GitOp{Ignored: true}, reservedPaths(held))
	return slices.AppendSeq(ignored, maps.Keys(states))
}

// stashSharer describes an agent in another working tree with the same stash, or returns "" if there is none.
func (s *session) stashSharer(ctx context.Context, t worktree.Tree, online bool) string {
	if s.run.crew { // in the user's checkout, or under a runner of an earlier release
		return "the crew's other agents work in them"
	}
	roots, _ := worktree.Siblings(ctx, t.Root)
	if len(roots) == 0 {
		return ""
	}
	for _, p := range s.peers() {
		for _, root := range append(p.editedRoots(), worktree.Root(p.Dir)) {
			if slices.Contains(roots, root) && s.active(p) {
				return p.id + " works in " + root
			}
		}
	}
	if !online {
		return ""
	}
	held, _ := s.reservations(ctx, api.ReservationFilter{Repository: t.Repository}) // the next request reports a failure
	for i := range held {
		r := &held[i]
		if root, _ := strings.CutPrefix(r.Tree, logins.Hostname()+":"); slices.Contains(roots, root) && !s.owns(r) && !s.abandoned(readPeer(r.AgentID)) {
			return r.AgentID + " works in " + root
		}
	}
	return ""
}
