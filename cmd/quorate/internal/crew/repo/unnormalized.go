package repo

// A file that was committed before its attributes changed, such as its line endings or its filter, counts
// as modified directly after a checkout. It must neither block a merge nor become a task's change.

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// unnormalized returns the fingerprints of such files. Nothing may have edited the worktree yet.
func (t *Tree) unnormalized(ctx context.Context) (map[string]string, error) {
	out, err := t.git(ctx, "status", "--porcelain", "--no-renames", "--untracked-files=no", "--ignore-submodules", "-z")
	files := map[string]string{}
	for _, entry := range paths(out) {
		if p, ok := strings.CutPrefix(entry, " M "); ok {
			files[p] = t.fingerprint(p)
		}
	}
	return files, err
}

// fingerprint identifies a file's mode and content. It is empty if the file cannot be read.
func (t *Tree) fingerprint(path string) string {
	st, statErr := os.Lstat(filepath.Join(t.Dir, path))
	content, err := os.ReadFile(filepath.Join(t.Dir, path))
	if statErr != nil || err != nil {
		return ""
	}
	return digest(st.Mode().String(), string(content))
}

// untouched returns the unnormalized files that have not changed since the claim.
func (t *Tree) untouched(c claim) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(c.Unnormalized)), func(p string) bool { return t.fingerprint(p) != c.Unnormalized[p] })
}

// merge runs a command that merges. Git refuses to overwrite a modified file, but not a missing one.
func (t *Tree) merge(ctx context.Context, args ...string) (string, error) {
	files, err := t.unnormalized(ctx)
	if err != nil {
		return "", err
	}
	for p := range files {
		if err := os.Remove(filepath.Join(t.Dir, p)); err != nil {
			return "", err
		}
	}
	report, err := t.git(ctx, args...)
	if len(files) > 0 {
		// This skips, with an error, the files that the merge has written or deleted.
		_ = t.gitOn(ctx, slices.Collect(maps.Keys(files)), "checkout-index", "--quiet", "--index", "-z", "--stdin")
	}
	return report, err
}
