package repo

// Linked worktrees share refs/stash, so one agent could pop the work of another, or the user's. Git finds the
// shared refs through the worktree's file "commondir" (see gitrepository-layout). While an agent runs, that file
// names a private directory, with a copy of the refs and the configuration, and links to everything else.
//
//   - The worktree stays registered, and its objects go directly into the repository.
//   - The private directory does not know every ref, so extensions.preciousObjects keeps git from pruning there.
//   - One rename switches "commondir". The private directory is deleted only after its work is in the repository.
//   - Setup, tests and the crew's commits run with the repository's own directory.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

// copiedRefsFile, in the private directory, lists the refs with which the turn began.
const copiedRefsFile = "copied-refs"

// cloneMarker, in the worktree's git directory, makes git clone fetch the objects instead of copying their
// directory, which it refuses to do through a link. Other commands read this name only in the common directory.
const cloneMarker = "shallow"

// unlinkedDirs are the repository's directories that a private directory has no link to.
var unlinkedDirs = []string{"refs", "reftable", "logs", "worktrees", "rebase-merge", "rebase-apply", "sequencer"}

// Isolate gives the worktree an empty stash of its own, until the next Save or Checkout.
func (t *Tree) Isolate(ctx context.Context) error { return t.isolate(ctx, nil) }

// isolate is like Isolate, but fills the stash with the entries, oldest first.
func (t *Tree) isolate(ctx context.Context, stash []Stash) error {
	gitDir := t.gitDir(ctx)
	if gitDir == "" {
		return ErrDamaged
	}
	if err := rejoin(gitDir); err != nil {
		return err
	}
	private := filepath.Join(gitDir, git.PrivateDir)
	if err := t.repo.linkShared(private); err != nil {
		return err
	}
	if err := t.copyConfig(ctx, private); err != nil {
		return err
	}
	if err := t.repo.copyRefs(ctx, private); err != nil {
		return err
	}
	for _, s := range stash {
		if _, err := t.repo.git(ctx, "--git-dir="+private, "update-ref", "--create-reflog", "-m", s.subject, stashRef, s.Commit); err != nil {
			return err
		}
	}
	if err := replaceFile(filepath.Join(gitDir, cloneMarker), "", 0o644); err != nil {
		return err
	}
	return setCommonDir(gitDir, git.PrivateDir)
}

// isolated reports whether the worktree with the given git directory uses its private directory.
func isolated(gitDir string) bool {
	common, _ := os.ReadFile(filepath.Join(gitDir, "commondir")) // git reports a missing file
	return strings.TrimSpace(string(common)) == git.PrivateDir
}

// endIsolation saves the worktree if it is isolated.
func (t *Tree) endIsolation(ctx context.Context) error {
	gitDir := t.gitDir(ctx)
	if gitDir == "" || !isolated(gitDir) {
		return nil
	}
	_, _, err := t.save(ctx, gitDir, false)
	if errors.Is(err, os.ErrNotExist) { // it has no claim
		return nil
	}
	return err
}

// rejoin makes a worktree use the repository's refs again, and deletes its private directory.
func rejoin(gitDir string) error {
	if isolated(gitDir) {
		if err := setCommonDir(gitDir, "../.."); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(filepath.Join(gitDir, cloneMarker)), os.RemoveAll(filepath.Join(gitDir, git.PrivateDir)))
}

func setCommonDir(gitDir, common string) error {
	return replaceFile(filepath.Join(gitDir, "commondir"), common+"\n", 0o644)
}

// replaceFile writes a file so that a crash leaves either the old or the new content.
func replaceFile(path, content string, mode os.FileMode) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// linkShared creates a private directory with links to the objects, the hooks and the directories of other tools.
func (r *Repo) linkShared(private string) error {
	entries, err := os.ReadDir(r.dir)
	if err = errors.Join(err, os.MkdirAll(filepath.Join(private, "refs"), 0o755)); err != nil {
		return err
	}
	shared := []string{"shallow"} // even if it is missing, because a shallow fetch affects the shared objects
	for _, e := range entries {
		st, err := os.Stat(filepath.Join(r.dir, e.Name()))
		if err == nil && st.IsDir() && !slices.Contains(unlinkedDirs, e.Name()) {
			shared = append(shared, e.Name())
		}
	}
	for _, name := range shared {
		if err := os.Symlink("../../../"+name, filepath.Join(private, name)); err != nil {
			return err
		}
	}
	return replaceFile(filepath.Join(private, "HEAD"), "ref: "+heads+git.PrivateDir+"\n", 0o644)
}

// ref is a line of listRefs. target is set for a symbolic ref.
type ref struct{ object, name, target string }

func (r *Repo) listRefs(ctx context.Context, gitDir string) (string, error) {
	return r.git(ctx, "--git-dir="+gitDir, "for-each-ref", "--format=%(objectname) %(refname) %(symref)")
}

// parseRefs parses the output of listRefs. It omits the stash and the refs that belong to one worktree.
func parseRefs(list string) (refs []ref) {
	local := []string{stashRef + "/", "refs/bisect/", "refs/worktree/", "refs/rewritten/"}
	for line := range strings.SplitSeq(list, "\n") {
		f := strings.Split(line, " ")
		if len(f) == 3 && !covers(local, f[1]+"/") {
			refs = append(refs, ref{f[0], f[1], f[2]})
		}
	}
	return refs
}

// copyRefs copies the repository's refs to a private directory.
func (r *Repo) copyRefs(ctx context.Context, private string) error {
	list, err := r.listRefs(ctx, r.dir)
	if err != nil {
		return err
	}
	_, err = os.Stat(filepath.Join(r.dir, "reftable"))
	reftable := err == nil
	if reftable {
		if err := os.Mkdir(filepath.Join(private, "reftable"), 0o755); err != nil {
			return err
		}
	}
	var direct strings.Builder
	for _, ref := range parseRefs(list) {
		switch {
		case ref.target != "":
			if _, err := r.git(ctx, "--git-dir="+private, "symbolic-ref", ref.name, ref.target); err != nil {
				return err
			}
		case reftable:
			direct.WriteString("create " + ref.name + " " + ref.object + "\n")
		default:
			direct.WriteString(ref.object + " " + ref.name + "\n")
		}
	}
	if reftable {
		_, err = r.run(context.WithoutCancel(ctx), r.Root, direct.String(), settings, "--git-dir="+private, "update-ref", "--stdin")
	} else { // git update-ref would create a file for each ref
		err = replaceFile(filepath.Join(private, "packed-refs"), direct.String(), 0o644)
	}
	return errors.Join(err, replaceFile(filepath.Join(private, copiedRefsFile), list, 0o644))
}
