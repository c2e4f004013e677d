package worktree

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// Root returns the root of the innermost git working tree that contains dir, or "". The directory need not exist.
func Root(dir string) string {
	if dir == "" {
		return ""
	}
	for root := Resolve("", dir); ; root = filepath.Dir(root) {
		if IsRoot(root) {
			return root
		}
		if root == filepath.Dir(root) {
			return ""
		}
	}
}

// IsRoot reports whether dir is the root of a git working tree.
func IsRoot(dir string) bool {
	st, err := os.Stat(filepath.Join(dir, ".git"))
	if err == nil && st.IsDir() { // git ignores the empty directories that some sandboxes leave
		_, err = os.Lstat(filepath.Join(dir, ".git", "HEAD"))
	}
	return dir != "" && err == nil
}

// Child returns the outermost working tree below root that contains path, or "".
func Child(root, path string) (child string) {
	for _, inside := Rel(root, path); inside && len(path) > max(len(root), 1); path = filepath.Dir(path) {
		if IsRoot(path) {
			child = path
		}
	}
	return child
}

var submodulePath = regexp.MustCompile(`(?mi)^\s*path\s*=\s*(?:"(.*)"|([^#;\r\n]*[^#;\s]))`)

// Submodules returns the roots of the checked-out submodules of a resolved root. It starts no process.
func Submodules(root string, recursive bool) (roots []string) {
	if !filepath.IsAbs(root) {
		return nil
	}
	text, _ := os.ReadFile(filepath.Join(root, ".gitmodules")) // most repositories have none
	for _, m := range submodulePath.FindAllStringSubmatch(string(text), -1) {
		dir := Resolve(root, m[1]+m[2])
		if Child(root, dir) != dir || slices.Contains(roots, dir) {
			continue
		}
		roots = append(roots, dir)
		if recursive {
			roots = append(roots, Submodules(dir, true)...)
		}
	}
	return roots
}
