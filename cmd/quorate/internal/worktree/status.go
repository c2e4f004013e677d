package worktree

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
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
		out, err := Git(ctx, root, append(args, more...)...)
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

// pathspecs returns the arguments that select files. Their names may contain git's wildcards, as in [id].ts.
func pathspecs(root string, files []string) []string {
	args := []string{"--"}
	for _, f := range files {
		rel, _ := Rel(root, f)
		args = append(args, ":(literal)"+rel)
	}
	return args
}

// WithoutIgnored returns the files that no ignore rule excludes. They need not exist.
func WithoutIgnored(ctx context.Context, root string, files []string) (kept []string) {
	for chunk := range slices.Chunk(files, maxPathspecs) {
		// The command fails if no file is ignored.
		out, _ := Git(ctx, root, append([]string{"-c", "core.quotePath=false", "check-ignore", "--"}, chunk...)...)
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
	id, _ := Git(ctx, root, "rev-parse", "--verify", "--quiet", "HEAD")
	return id
}

// CommittedSince returns the files that later commits than base have changed. It searches the current branch,
// and the commits that other branches have gained since the given time. An empty base means no commit.
func CommittedSince(ctx context.Context, root, base string, since time.Time, files []string) (map[string]bool, error) {
	committed := map[string]bool{}
	for _, revisions := range [][]string{{"HEAD"}, {"--branches", fmt.Sprintf("--max-age=%d", since.Unix())}} {
		args := append([]string{"log", "--ignore-missing", "--no-show-signature", "--format=", "--name-only", "--no-renames", "-z"}, revisions...)
		if base != "" {
			args = append(args, "^"+base)
		}
		for chunk := range slices.Chunk(files, maxPathspecs) {
			out, err := Git(ctx, root, append(args, pathspecs(root, chunk)...)...)
			if err != nil {
				return nil, err
			}
			for name := range strings.SplitSeq(out, "\x00") {
				if name != "" {
					committed[filepath.Join(root, name)] = true
				}
			}
		}
		if len(committed) >= len(files) {
			break
		}
	}
	return committed, nil
}

// Siblings returns the roots of the other working trees that share root's git directory, and so its stash.
func Siblings(ctx context.Context, root string) (roots []string, err error) {
	out, err := Git(ctx, root, "worktree", "list", "--porcelain")
	for line := range strings.SplitSeq(out, "\n") {
		if path, ok := strings.CutPrefix(line, "worktree "); ok {
			if path = Resolve("", path); path != root {
				roots = append(roots, path)
			}
		}
	}
	return roots, err
}
