package repo

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/inspect"
)

// Limits of the content that Files reads.
const (
	maxFileBytes   = 5 << 20
	maxChangeBytes = 128 << 20
)

// Files returns the work's own changes, with the contents of both sides.
func (r *Repo) Files(ctx context.Context, w Work) (files []inspect.File, err error) {
	base, err := r.forkPoint(ctx, w, w.Base)
	if err != nil {
		return nil, err
	}
	out, err := r.git(ctx, "diff-tree", "-r", "-z", "--find-renames", "--raw", "--numstat", base, w.Commit, "--")
	if err != nil {
		return nil, err
	}
	next := func() (field string) {
		field, out, _ = strings.Cut(out, "\x00")
		return field
	}
	var objects []string // the old and the new one of each file
	for strings.HasPrefix(out, ":") {
		raw := strings.Fields(next()) // two modes, two objects and the status
		f := inspect.File{OldPath: next(), Removed: raw[4] == "D"}
		f.Path = f.OldPath
		switch raw[4][0] {
		case 'A':
			f.OldPath = ""
		case 'R':
			f.Path = next()
		}
		files = append(files, f)
		objects = append(objects, raw[2:4]...)
	}
	contents, tooLarge, err := r.blobs(ctx, objects)
	for i := range files {
		f, from, to := &files[i], objects[2*i], objects[2*i+1]
		f.Old, f.New, f.Unread = contents[from], contents[to], tooLarge[to] && from != to
		_, notCounted := fmt.Sscan(next(), &f.Added, &f.Deleted)
		f.Binary = notCounted != nil
		if f.OldPath != "" && f.OldPath != f.Path {
			_, _ = next(), next() // both paths again
		}
	}
	return files, err
}

// blobs reads those of the objects that are files, within the limits.
func (r *Repo) blobs(ctx context.Context, objects []string) (contents map[string]string, tooLarge map[string]bool, err error) {
	ctx = context.WithoutCancel(ctx)
	out, err := r.run(ctx, r.Root, strings.Join(objects, "\n"), settings, "cat-file", "--batch-check")
	if err != nil {
		return nil, nil, err
	}
	contents, tooLarge = map[string]string{}, map[string]bool{}
	var wanted []string
	var sizes []int
	left := maxChangeBytes
	for line := range strings.Lines(out) {
		object, number, _ := strings.Cut(strings.TrimSpace(line), " blob ")
		if size, err := strconv.Atoi(number); size > min(left, maxFileBytes) {
			tooLarge[object] = true
		} else if err == nil {
			wanted = append(wanted, object)
			sizes = append(sizes, size)
			left -= size
		}
	}
	if out, err = r.run(ctx, r.Root, strings.Join(wanted, "\n"), settings, "cat-file", "--batch"); err != nil {
		return nil, nil, err
	}
	for i, object := range wanted {
		_, out, _ = strings.Cut(out[1:], "\n") // the header
		contents[object], out = out[:sizes[i]], out[sizes[i]:]
	}
	return contents, tooLarge, nil
}

// Project describes the checks of a commit.
func (r *Repo) Project(ctx context.Context, commit, test string) inspect.Project {
	hooks, _ := r.run(context.WithoutCancel(ctx), r.Root, "", nil, "rev-parse", "--path-format=relative", "--git-path", "hooks") // the usual names still apply
	return inspect.Project{Test: test, HooksDir: strings.TrimSuffix(hooks, "/_"), Read: func(path string) string {
		content, _ := r.git(ctx, "cat-file", "-p", commit+":"+path) // it may not exist
		return content
	}}
}

// Paths returns the files that the work changes, with both names of a renamed file.
func (r *Repo) Paths(ctx context.Context, w Work) ([]string, error) {
	base, err := r.forkPoint(ctx, w, w.Base)
	if err != nil {
		return nil, err
	}
	out, err := r.git(ctx, "diff-tree", "-r", "-z", "--name-only", "--no-renames", base, w.Commit, "--")
	return paths(out), err
}

// RegularFiles returns a commit's files, without links and submodules.
func (r *Repo) RegularFiles(ctx context.Context, commit string) (files []string, err error) {
	out, err := r.git(ctx, "ls-tree", "-r", "-z", "--full-tree", commit)
	for _, entry := range paths(out) {
		if mode, file, _ := strings.Cut(entry, "\t"); strings.HasPrefix(mode, "100") {
			files = append(files, file)
		}
	}
	return files, err
}
