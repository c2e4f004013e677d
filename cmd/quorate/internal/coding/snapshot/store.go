package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// Git pushes any ref of a repository with --mirror, and snapshots contain secrets. They are therefore kept in
// the store: a private bare repository in the git directory, without remotes. It borrows no objects, because the
// project's garbage collection does not know its refs.

func (r *repository) storeDir() string { return filepath.Join(r.common, "quorate-snapshots") }

// store runs git in the store.
func (r *repository) store(input string, args ...string) (string, error) {
	return r.git(input, append([]string{"--git-dir=" + r.storeDir()}, args...)...)
}

// createStore creates the store atomically, unless it exists.
func (r *repository) createStore(format string) error {
	if _, err := os.Stat(r.storeDir()); err == nil {
		return nil
	}
	dir, err := os.MkdirTemp(r.common, "quorate-") // only its owner can read it
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, err := r.git("", "init", "--bare", "--shared=false", "--template=", "--object-format="+format, dir); err != nil {
		return err
	}
	if err := os.Rename(dir, r.storeDir()); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// migrate moves the snapshots that earlier releases save in the project's repository to the store. They keep
// their numbers if the store has none for their working tree, and otherwise follow its newest one.
func (r *repository) migrate() error {
	list := []string{"for-each-ref", "--format=%(refname) %(objectname)", refPrefix}
	old, err := r.git("", list...)
	if old == "" {
		return err
	}
	stored, err := r.store("", list...)
	if err != nil {
		return err
	}
	newest := map[string]int{}
	for line := range strings.Lines(stored) {
		tree, id, _ := parseRef(line)
		newest[tree] = max(newest[tree], id)
	}
	var commits, creations, deletions []byte
	for line := range strings.Lines(old) {
		deletions = fmt.Append(deletions, "delete ", line)
		if tree, id, commit := parseRef(line); !strings.Contains(stored, commit) {
			commits = fmt.Appendln(commits, commit)
			creations = fmt.Appendf(creations, "create %s%d %s\n", tree, newest[tree]+id, commit)
		}
	}
	if _, err := r.git(string(commits), "pack-objects", "--revs", "--window=0", "--non-empty", filepath.Join(r.storeDir(), "objects", "pack", "pack")); err != nil {
		return err
	}
	if _, err := r.store(string(creations), "update-ref", "--stdin"); err != nil {
		return err
	}
	_, err = r.git(string(deletions), "update-ref", "--stdin")
	return err
}

// parseRef splits a line with a snapshot's ref and commit.
func parseRef(line string) (prefix string, id int, commit string) {
	ref, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
	prefix, number := path.Split(ref)
	id, _ = strconv.Atoi(number)
	return prefix, id, commit
}
