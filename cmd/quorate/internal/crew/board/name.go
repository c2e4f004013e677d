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
	"github.com/quorate/quorate/node/client"
)

const (
	maxBaseRunes = 40  // of the repository's base name within a backlog's name
	maxNameBytes = 256 // of a task's target
)

// nameFile, in the git directory, keeps a backlog's name when the origin, the path or the host name changes.
const nameFile = "quorate-backlog"

// Name returns the name of the backlog of the repository that contains dir: the repository's base name
// and 8 hexadecimal digits of its identity. All clones of one origin get the same name, and so do a
// repository without an origin, its worktrees and its local clones. A pinned name takes precedence.
func Name(ctx context.Context, dir string) (string, error) {
	if name := pinned(ctx, dir); name != "" {
		return name, CheckName(name)
	}
	return nameBy(ctx, dir, "origin")
}

func pinned(ctx context.Context, dir string) string {
	gitDir, err := commonDir(ctx, dir)
	if err != nil {
		return ""
	}
	name, _ := os.ReadFile(filepath.Join(gitDir, nameFile)) // it fails if there is none
	return strings.TrimSpace(string(name))
}

func pin(ctx context.Context, dir, name string) {
	if gitDir, err := commonDir(ctx, dir); err == nil && pinned(ctx, dir) == "" {
		_ = os.WriteFile(filepath.Join(gitDir, nameFile), []byte(name+"\n"), 0o644) // a read-only repository keeps the derived name
	}
}

// Adopt pins the name of the repository's existing backlog, if none is pinned. The backlog may date from
// before the origin was added or renamed. Errors are left to the command that follows.
func Adopt(ctx context.Context, c *client.Client, fleet, dir string) {
	out, err := git.Output(ctx, dir, "remote")
	if err != nil || pinned(ctx, dir) != "" {
		return
	}
	remotes := strings.Fields(out)
	if slices.Contains(remotes, "origin") { // a fork must not adopt the backlog of its upstream
		remotes = []string{""}
	}
	for _, remote := range append([]string{"origin"}, remotes...) {
		name, err := nameBy(ctx, dir, remote)
		if err != nil {
			return
		}
		tasks, err := Tasks(ctx, c, fleet, name)
		if err != nil {
			return
		} else if len(tasks) > 0 {
			pin(ctx, dir, name)
			return
		}
	}
}

// nameBy derives the name that the backlog has if the given remote is the origin.
func nameBy(ctx context.Context, dir, remote string) (string, error) {
	gitDir, err := commonDir(ctx, dir)
	if err != nil {
		return "", fmt.Errorf("a backlog belongs to a git repository, and none was found here (%w); change to the repository, or name the backlog with --backlog NAME", err)
	}
	id, err := identity(ctx, dir, gitDir, remote)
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
	common, err := git.Output(ctx, dir, "rev-parse", "--path-format=absolute", "--git-common-dir")
	return git.SharedDir(common), err
}

// identity returns the normalized URL of the origin, or HOST:PATH for a local origin or none.
func identity(ctx context.Context, dir, gitDir, remote string) (string, error) {
	remotes, err := git.Output(ctx, dir, "remote")
	if err != nil {
		return "", err
	}
	if slices.Contains(strings.Fields(remotes), remote) {
		origin, err := git.Output(ctx, dir, "remote", "get-url", "--", remote)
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
