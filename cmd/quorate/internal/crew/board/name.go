package board

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/text"
)

const (
	maxBaseRunes = 40  // of the repository's base name within a backlog's name
	maxNameBytes = 256 // of a task's target
)

// Name returns the name of the backlog of the repository that contains dir: the repository's base name
// and 8 hexadecimal digits of its identity. All clones of one origin get the same name, and so do a
// repository without an origin, its worktrees and its local clones.
func Name(ctx context.Context, dir string) (string, error) {
	gitDir, err := commonDir(ctx, dir)
	if err != nil {
		return "", fmt.Errorf("a backlog belongs to a git repository, and none was found here (%w); change to the repository, or name the backlog with --backlog NAME", err)
	}
	id, err := identity(ctx, dir, gitDir)
	if err != nil {
		return "", fmt.Errorf("cannot identify the repository (%w); name the backlog with --backlog NAME", err)
	}
	sum := sha256.Sum256([]byte(id))
	return fmt.Sprintf("%s-%x", baseName(id), sum[:4]), nil
}

// CheckName returns an error if name cannot be the target of a backlog's tasks.
func CheckName(name string) error {
	if f := text.Name(name); f != nil {
		return fmt.Errorf("backlog name %q: %w", name, f)
	}
	if name == "" || len(name) > maxNameBytes || strings.Contains(name, "*") {
		return fmt.Errorf("backlog name %.64q must have 1 to %d bytes and no wildcard (*)", name, maxNameBytes)
	}
	return nil
}

// commonDir returns the git directory that all worktrees of a repository share.
func commonDir(ctx context.Context, dir string) (string, error) {
	return git.Output(ctx, dir, "rev-parse", "--path-format=absolute", "--git-common-dir")
}

// identity returns the normalized URL of the origin, or HOST:PATH for a local origin or none.
func identity(ctx context.Context, dir, gitDir string) (string, error) {
	remotes, err := git.Output(ctx, dir, "remote")
	if err != nil {
		return "", err
	}
	if slices.Contains(strings.Fields(remotes), "origin") {
		origin, err := git.Output(ctx, dir, "remote", "get-url", "origin")
		if err != nil {
			return "", err
		}
		local, ok := localPath(origin)
		if !ok {
			return repopath.Repository(origin)
		}
		if !filepath.IsAbs(local) {
			local = filepath.Join(rootOf(gitDir), local)
		}
		gitDir = gitDirAt(ctx, local)
	}
	if resolved, err := filepath.EvalSymlinks(gitDir); err == nil {
		gitDir = resolved
	}
	host, err := os.Hostname()
	return host + ":" + filepath.ToSlash(rootOf(gitDir)), err
}

// localPath returns the path of an origin in the file system. Like git, it takes a colon before the
// first slash to mean a remote host.
func localPath(origin string) (string, bool) {
	if u, err := url.Parse(origin); err == nil && u.Scheme == "file" {
		if p := strings.TrimPrefix(u.Path, "/"); filepath.VolumeName(p) != "" {
			return p, true
		}
		return u.Path, true
	}
	if rest, ok := strings.CutPrefix(origin, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest), true
		}
	}
	first, _, _ := strings.Cut(origin, "/")
	return strings.TrimPrefix(origin, "file://"), filepath.IsAbs(origin) || strings.HasPrefix(origin, "file://") || !strings.Contains(first, ":")
}

// gitDirAt returns the git directory that git would fetch from for the path p, or p if there is none.
func gitDirAt(ctx context.Context, p string) string {
	p = filepath.Clean(p)
	for _, dir := range []string{p, p + ".git"} {
		for _, mark := range []string{".git", "HEAD"} { // without one, git would search the parent directories
			if _, err := os.Stat(filepath.Join(dir, mark)); err != nil {
				continue
			}
			if gitDir, err := commonDir(ctx, dir); err == nil {
				return gitDir
			}
			return dir // git refuses to run in another user's repository
		}
	}
	return p
}

// rootOf returns the main working tree of a git directory, or the directory itself if it is bare.
func rootOf(gitDir string) string {
	if gitDir = filepath.Clean(gitDir); filepath.Base(gitDir) == ".git" {
		return filepath.Dir(gitDir)
	}
	return gitDir
}

// baseName returns the last element of an identity, reduced to characters that need no quoting.
func baseName(id string) string {
	words := strings.FieldsFunc(strings.TrimSuffix(path.Base(id), ".git"), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '.' && r != '_'
	})
	base := []rune(strings.Join(words, "-"))
	if name := strings.Trim(string(base[:min(len(base), maxBaseRunes)]), "-."); name != "" {
		return name
	}
	return "repository"
}
