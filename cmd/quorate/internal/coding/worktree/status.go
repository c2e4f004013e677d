package worktree

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

// State is a file's state in git.
type State int

// File states. A file that is missing from a status map is Clean.
const (
	Clean     State = iota
	Modified        // tracked or staged, and different from HEAD
	Untracked       // unknown to git
	Ignored         // excluded by an ignore rule
)

// maxPathspecs limits the paths in one git command line.
const maxPathspecs = 200

// Status returns the state of the given files, by absolute path. Without files, it returns all modified and
// untracked files of the tree.
func Status(ctx context.Context, root string, files ...string) (map[string]State, error) {
	args := []string{"status", "--porcelain", "-z", "--no-renames", "--untracked-files=all"}
	states := map[string]State{}
	read := func(more ...string) error {
		out, err := git.Output(ctx, root, append(args, more...)...)
		for entry := range strings.SplitSeq(out, "\x00") {
			if len(entry) < 4 {
				continue
			}
			file := filepath.Join(root, entry[3:])
			switch {
			case states[file] == Modified: // deleted from the index only, so listed twice
			case entry[0] == '?':
				states[file] = Untracked
			case entry[0] == '!':
				states[file] = Ignored
			default:
				states[file] = Modified
			}
		}
		return err
	}
	if len(files) == 0 {
		return states, read()
	}
	for chunk := range slices.Chunk(files, maxPathspecs) {
		if err := read(append([]string{"--ignored"}, pathspecs(root, chunk)...)...); err != nil {
			return nil, err
		}
	}
	return states, nil
}

// Staged returns the absolute paths of the files with staged changes. During a merge it returns none, because
// git has staged the merged files itself and permits no partial commit.
func Staged(ctx context.Context, root string) (files []string, err error) {
	if _, err := git.Output(ctx, root, "rev-parse", "--verify", "--quiet", "MERGE_HEAD"); err == nil {
		return nil, nil
	}
	out, err := git.Output(ctx, root, "diff", "--cached", "--name-only", "--no-renames", "-z")
	for name := range strings.FieldsFuncSeq(out, func(r rune) bool { return r == 0 }) {
		files = append(files, filepath.Join(root, name))
	}
	return files, err
}

// pathspecs returns the arguments that select files. Their names may contain git's wildcards, as in [id].ts.
func pathspecs(root string, files []string) []string {
	args := []string{"--"}
	for _, f := range files {
		rel, _ := Rel(root, f)
		args = append(args, ":(literal)"+rel)
	}
	return args
}

// List returns the absolute paths that git ls-files prints with the given options. It searches only the given
// paths, which are relative to root and may have the wildcards of a reservation. Case is ignored.
func List(ctx context.Context, root string, paths []string, options ...string) (files []string, err error) {
	escape := strings.NewReplacer(`\`, `\\`, "[", `\[`)
	for chunk := range slices.Chunk(paths, maxPathspecs) {
		args := append([]string{"ls-files", "-z"}, options...)
		for _, p := range chunk {
			if strings.ContainsAny(p, "*?") {
				args = append(args, ":(glob,icase)"+escape.Replace(p), ":(glob,icase)"+escape.Replace(p)+"/**")
			} else {
				args = append(args, ":(literal,icase)"+p)
			}
		}
		out, err := git.Output(ctx, root, args...)
		if err != nil {
			return nil, err
		}
		for name := range strings.FieldsFuncSeq(out, func(r rune) bool { return r == 0 }) {
			files = append(files, filepath.Join(root, name))
		}
	}
	return files, nil
}

// WithoutIgnored returns the files that no ignore rule excludes. They need not exist.
func WithoutIgnored(ctx context.Context, root string, files []string) (kept []string) {
	for chunk := range slices.Chunk(files, maxPathspecs) {
		// The command fails if no file is ignored.
		out, _ := git.Options{Dir: root, Config: []string{"core.quotePath=false"}}.Output(ctx, append([]string{"check-ignore", "--"}, chunk...)...)
		ignored := strings.Split(out, "\n")
		for _, f := range chunk {
			if !slices.Contains(ignored, f) {
				kept = append(kept, f)
			}
		}
	}
	return kept
}

// Head returns the current commit, or "" if there is none.
func Head(ctx context.Context, root string) string {
	id, _ := git.Output(ctx, root, "rev-parse", "--verify", "--quiet", "HEAD")
	return id
}

// maxCommits limits the recent commits that are searched.
const maxCommits = 200

// CommittedSince returns the files that this working tree has committed since the given time, at which base was
// its HEAD. An empty base means that it had no commit.
func CommittedSince(ctx context.Context, root, base string, since time.Time, files []string) (map[string]bool, error) {
	commits, err := commitsSince(ctx, root, base, since)
	if err != nil || len(commits) == 0 {
		return nil, err
	}
	committed := map[string]bool{}
	args := append([]string{"log", "--no-walk", "--no-show-signature", "--root", "-m", "--format=", "--name-only", "--no-renames", "-z"}, commits...)
	for chunk := range slices.Chunk(files, maxPathspecs) {
		out, err := git.Output(ctx, root, append(args, pathspecs(root, chunk)...)...)
		if err != nil {
			return nil, err
		}
		for name := range strings.SplitSeq(out, "\x00") {
			if name != "" {
				committed[filepath.Join(root, name)] = true
			}
		}
	}
	return committed, nil
}

// commitsSince returns the commits that were made in this working tree after base, on any branch. The reflog
// distinguishes them from commits that were merged or checked out.
func commitsSince(ctx context.Context, root, base string, since time.Time) ([]string, error) {
	limit := fmt.Sprint("--max-count=", maxCommits)
	list := func(revisions ...string) ([]string, error) {
		if base != "" {
			revisions = append(revisions, "^"+base)
		}
		out, err := git.Output(ctx, root, append([]string{"rev-list", "--ignore-missing", limit}, revisions...)...)
		return strings.Fields(out), err
	}
	onBranch, err := list("HEAD")
	reflog, _ := git.Output(ctx, root, "log", "--walk-reflogs", "--no-show-signature", limit, "--format=%H %gs", "HEAD", "--")
	if err != nil || reflog == "" {
		return onBranch, err
	}
	var own []string
	for line := range strings.SplitSeq(reflog, "\n") {
		if id, action, _ := strings.Cut(line, " "); strings.HasPrefix(action, "commit") || strings.HasPrefix(action, "rebase (continue)") || action == "" {
			own = append(own, id)
		}
	}
	if len(own) == 0 {
		return nil, nil
	}
	recent, err := list(append([]string{fmt.Sprint("--max-age=", since.Unix())}, own...)...)
	return slices.DeleteFunc(own, func(id string) bool { return !slices.Contains(onBranch, id) && !slices.Contains(recent, id) }), err
}

// Siblings returns the roots of the other working trees that share root's git directory, and so its stash.
func Siblings(ctx context.Context, root string) (roots []string, err error) {
	out, err := git.Output(ctx, root, "worktree", "list", "--porcelain")
	for line := range strings.SplitSeq(out, "\n") {
		if path, ok := strings.CutPrefix(line, "worktree "); ok {
			if path = Resolve("", path); path != root {
				roots = append(roots, path)
			}
		}
	}
	return roots, err
}
