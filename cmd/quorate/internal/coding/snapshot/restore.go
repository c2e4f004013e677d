package snapshot

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// RestoreOptions selects the files to restore. The zero value selects the lost files.
type RestoreOptions struct {
	Paths  []string // files or directories, relative to the top level and with slashes
	From   int      // a snapshot's ID
	Staged bool     // restore the content that the index had instead of the working tree's
	DryRun bool     // only choose the files
}

// Version is a file in a snapshot.
type Version struct {
	File
	From int `json:"from"`
}

// Restored is the result of Restore.
type Restored struct {
	Files []Version `json:"files"`          // the files that were written or deleted
	Kept  []Version `json:"kept,omitempty"` // lost versions that were not restored, because the file has newer changes
	Undo  int       `json:"undo,omitempty"` // the snapshot with the content that was replaced
}

// Restore writes saved files back to the working tree whose top level is root. It first saves everything that it
// replaces, and leaves the index alone.
func Restore(ctx context.Context, root string, o RestoreOptions) (res Restored, err error) {
	r, err := open(ctx, root)
	if err != nil {
		return res, err
	}
	history, err := r.list() // read first, because saving may prune the requested snapshot
	if err != nil {
		return res, err
	}
	now, err := r.save(beforeRestore, nil)
	if err != nil {
		return res, err
	}
	if now.ID != 0 && (len(history) == 0 || history[0].ID != now.ID) {
		history = slices.Insert(history, 0, now.Snapshot)
	}
	p := &planner{repository: r, RestoreOptions: o, now: now, history: history}
	if res, err = p.plan(); err != nil || len(res.Files) == 0 || o.DryRun {
		return res, err
	}
	contents, err := r.prepare(&res)
	if err != nil {
		return Restored{}, err
	}
	err = r.apply(&res, contents)
	_, saveErr := r.save(afterRestore, nil)
	return res, errors.Join(err, saveErr)
}

// prepare reads the content to restore, and saves the files that it will replace, even clean or ignored ones.
func (r *repository) prepare(res *Restored) (map[string]string, error) {
	var wanted, replaced []File
	for _, v := range res.Files {
		if !filepath.IsLocal(string(v.Path)) || slices.Contains(strings.Split(strings.ToLower(string(v.Path)), "/"), ".git") {
			return nil, fmt.Errorf("snapshot %d has the invalid path %q", v.From, v.Path)
		}
		if v.Blob != "" {
			wanted = append(wanted, v.File)
		}
		replaced = append(replaced, File{Path: v.Path})
	}
	contents, err := r.blobs(wanted...)
	if err != nil {
		return nil, err
	}
	before, err := r.save(beforeRestore, replaced)
	if err != nil {
		return nil, err
	}
	saved := before.byPath()
	for _, v := range res.Files {
		if _, ok := contents[v.Blob]; !ok && v.Blob != "" {
			return nil, fmt.Errorf("the content of %q in snapshot %d is missing from the repository", v.Path, v.From)
		}
		if blob := r.onDisk(v.Path).Blob; blob != saved[v.Path].Blob {
			return nil, fmt.Errorf("nothing was restored, because the present %q cannot be saved: it is changing, unreadable or over a size limit; move it away first", v.Path)
		} else if blob != "" {
			res.Undo = before.ID
		}
	}
	return contents, nil
}

// apply writes the files, and removes those from res that it cannot write.
func (r *repository) apply(res *Restored, contents map[string]string) (failures error) {
	root, err := os.OpenRoot(r.root)
	if err != nil {
		res.Files = nil
		return err
	}
	defer root.Close()
	slices.SortStableFunc(res.Files, func(a, b Version) int { return min(len(a.Blob), 1) - min(len(b.Blob), 1) }) // deletions make room
	res.Files = slices.DeleteFunc(res.Files, func(v Version) bool {
		err := r.writeFile(root, v.File, contents[v.Blob])
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("cannot restore %q: %w", v.Path, err))
		}
		return err != nil
	})
	return failures
}

// writeFile replaces a file atomically, and never writes through a symbolic link at its path.
func (r *repository) writeFile(root *os.Root, f File, content string) error {
	name := string(f.Path)
	if f.Blob == "" {
		return root.Remove(name)
	}
	if f.Mode == "" { // a committed file
		dir := r.owner(f.Path)
		entry, err := r.at(dir).git("", "--literal-pathspecs", "ls-tree", "HEAD", "--", name[len(dir):])
		if f.Mode, _, _ = strings.Cut(entry, " "); err == nil && f.Mode != symlink {
			content, err = r.at(dir).git("", "cat-file", "--filters", "--path="+name[len(dir):], f.Blob)
		}
		if err != nil {
			return err
		}
	}
	if err := root.MkdirAll(path.Dir(name), 0o777); err != nil {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if st, err := root.Lstat(dir); err == nil && !st.IsDir() {
				return fmt.Errorf("%q is not a directory; move it away first", dir)
			}
		}
		return err
	}
	perm := fs.FileMode(0o666)
	if f.Mode == executable {
		perm = 0o777
	}
	if f.Private {
		perm &= 0o700
	}
	temporary := path.Join(path.Dir(name), ".quorate-"+rand.Text())
	defer root.Remove(temporary)
	var err error
	if f.Mode == symlink {
		err = root.Symlink(content, temporary)
	} else {
		err = root.WriteFile(temporary, []byte(content), perm)
	}
	if err != nil {
		return err
	}
	if st, err := root.Lstat(name); err == nil && st.IsDir() && root.Remove(name) != nil {
		return errors.New("a directory with files is in its place; move it away first")
	}
	return root.Rename(temporary, name)
}

// RelativePath converts a path that is absolute or relative to dir to the form of RestoreOptions.Paths. It resolves
// symbolic links in the directories that still exist.
func RelativePath(root, dir, name string) (string, error) {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	full := filepath.Clean(name)
	if !filepath.IsAbs(name) {
		full = filepath.Join(dir, name)
	}
	for parent := filepath.Dir(full); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		if real, err := filepath.EvalSymlinks(parent); err == nil {
			full = filepath.Join(real, full[len(parent):])
			break
		}
	}
	rel, err := filepath.Rel(root, full)
	if err != nil || name == "" || !filepath.IsLocal(rel) {
		return "", fmt.Errorf("%q is not in the working tree %s", name, root)
	}
	return filepath.ToSlash(rel), nil
}
