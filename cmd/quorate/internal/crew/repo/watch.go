package repo

// An agent can write to the user's checkout by an absolute path. Its edits cannot be told from the user's, so
// the crew only reports which files changed during a turn. The earlier state is a file, which survives a crash.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// checkoutState describes the user's checkout at one time.
type checkoutState struct {
	Head  string            `json:"head"`
	Files map[string]string `json:"files"` // the stamps of the uncommitted and the included files
}

func (r *Repo) watchFile(task string) string { return filepath.Join(r.dir, "quorate-watch", task) }

// WatchCheckout records the checkout's state before a task's turn. It keeps the record of an interrupted turn.
func (r *Repo) WatchCheckout(ctx context.Context, task string) error {
	file := r.watchFile(task)
	if _, err := os.Stat(file); err == nil {
		return nil
	}
	s, err := r.checkoutState(ctx)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755)); err != nil {
		return err
	}
	b, _ := json.Marshal(s) // has only strings
	return replaceFile(file, string(b), 0o600)
}

// CheckoutEdits returns the checkout's files that have changed since WatchCheckout, committed or not, and
// deletes the record.
func (r *Repo) CheckoutEdits(ctx context.Context, task string) ([]string, error) {
	b, err := os.ReadFile(r.watchFile(task))
	if err != nil {
		return nil, err
	}
	var before checkoutState
	now, err := r.checkoutState(ctx)
	if err = errors.Join(err, json.Unmarshal(b, &before), os.Remove(r.watchFile(task))); err != nil {
		return nil, err
	}
	files := slices.AppendSeq(slices.Collect(maps.Keys(before.Files)), maps.Keys(now.Files))
	if before.Head != now.Head && before.Head != "" && now.Head != "" {
		committed, err := r.git(ctx, "diff-tree", "-r", "-z", "--name-only", "--no-renames", before.Head, now.Head, "--")
		if err != nil {
			return nil, err
		}
		files = append(files, paths(committed)...)
	}
	slices.Sort(files)
	return slices.DeleteFunc(slices.Compact(files), func(file string) bool { return before.Files[file] == r.stamp(file) }), nil
}

func (r *Repo) checkoutState(ctx context.Context) (checkoutState, error) {
	head, headErr := r.resolve(ctx, "HEAD")
	uncommitted, statusErr := r.Uncommitted(ctx)
	included, includeErr := r.includedFiles(ctx)
	s := checkoutState{Head: head, Files: map[string]string{}}
	for _, file := range append(uncommitted, included...) {
		s.Files[file] = r.stamp(file)
	}
	return s, errors.Join(headErr, statusErr, includeErr)
}

// stamp returns a non-empty text that changes when a file of the checkout is written. It is constant for this
// process's own output, such as nohup.out.
func (r *Repo) stamp(file string) string {
	st, err := os.Lstat(filepath.Join(r.Root, file))
	if err != nil {
		return "missing"
	}
	for _, stream := range []*os.File{os.Stdout, os.Stderr} {
		if output, err := stream.Stat(); err == nil && os.SameFile(st, output) {
			return "output"
		}
	}
	return fmt.Sprint(st.Mode(), st.Size(), st.ModTime().UnixNano())
}
