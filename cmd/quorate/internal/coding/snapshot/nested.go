package snapshot

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
)

// Git's status omits ignored files and the files of nested repositories. Ignored directories can be huge, so they
// are never searched: such files are found by name, from the reserved files and the previous snapshot.

// at returns the working tree in a directory, for git commands only.
func (r *repository) at(dir Path) *repository { return &repository{ctx: r.ctx, root: r.path(dir)} }

// watched returns the absolute paths of the files to look for.
func (r *repository) watched(previous *Snapshot) []string {
	paths := slices.Clone(r.reserved)
	files := slices.Clone(previous.Files)
	for _, l := range previous.Lost {
		files = append(files, l.File)
	}
	for _, f := range files {
		if f.Ignored && time.Since(time.Unix(0, f.Modified)) < MaxAge {
			paths = append(paths, r.path(f.Path))
		}
	}
	for dir := range previous.Nested {
		paths = append(paths, r.path(dir))
	}
	return paths
}

// uncommitted returns HEAD and the uncommitted files of the working tree in dir, which is empty or ends with a
// slash. It descends into submodules and into repositories with a watched file, and adds them to r.nested.
func (r *repository) uncommitted(dir Path, watched []string) (head string, files []File, err error) {
	tree := r.at(dir)
	if head, files, err = tree.status(); err != nil {
		return "", nil, err
	}
	listed := (&Snapshot{Files: files}).byPath()
	children := worktree.Submodules(tree.root, false)
	var unlisted []string
	for _, f := range watched {
		name, inside := worktree.Rel(tree.root, f)
		switch child := worktree.Child(tree.root, f); {
		case child == "" && inside && name != "." && listed[Path(name)].Path == "":
			unlisted = append(unlisted, name)
		case child != "" && !slices.Contains(children, child) && treeName(child) == mainTree: // a linked worktree's snapshots outlive it
			children = append(children, child)
		}
	}
	tracked, err := worktree.List(r.ctx, tree.root, unlisted, "--cached")
	if err != nil {
		return "", nil, err
	}
	for _, name := range unlisted {
		if !slices.Contains(tracked, tree.path(Path(name))) && !contains(".git", Path(name)) {
			files = append(files, File{Path: Path(name), Ignored: true})
		}
	}
	for i := range files {
		files[i].Path = dir + files[i].Path
	}
	for _, child := range children {
		name, _ := worktree.Rel(r.root, child)
		if commit, more, err := r.uncommitted(Path(name+"/"), watched); err == nil { // a damaged one must not prevent the snapshot
			r.nested[Path(name+"/")] = commit
			files = append(files, more...)
		}
	}
	return head, files, nil
}

// trees returns the directories of the scanned working trees, outermost first.
func (r *repository) trees() []Path {
	return append([]Path{""}, slices.Sorted(maps.Keys(r.nested))...)
}

// owner returns the directory of the innermost working tree that contains a file.
func (r *repository) owner(file Path) (owner Path) {
	for dir := range r.nested {
		if strings.HasPrefix(string(file), string(dir)) {
			owner = max(owner, dir)
		}
	}
	return owner
}
