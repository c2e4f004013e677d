package repo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/text"
)

var (
	// ErrRemote marks a failure of the remote that may pass.
	ErrRemote = errors.New("the remote is unavailable")
	// ErrBlocked marks a failure to move the target branch that a person must correct.
	ErrBlocked = errors.New("cannot move the target branch")
)

// Repo is the user's repository. Its methods are safe for concurrent use.
type Repo struct {
	Root   string // the user's checkout
	Subdir string // the starting directory, relative to Root; "" for Root itself
	Remote string // the remote that has the target branch, or "" for a local target
	Clone  string // HOST:PATH of the repository
	Store  string // Clone, or the remote's identity: where the target and the tasks' branches are

	Signing       string // the format of the commits' signatures, or "" for none
	NoCommitHooks bool   // set before the first use

	dir         string                    // the common git directory
	identity    []string                  // variables for a user who has configured no name
	relativeURL string                    // the remote's URL, if it is a path relative to Root
	rejected    atomic.Pointer[time.Time] // since when the remote has rejected pushes; reset by a merge
	fetching    sync.Mutex                // parallel fetches would fail to lock the same ref
	worktrees   sync.Mutex                // git cannot list or add worktrees while it adds another
}

// Open returns the repository that contains dir.
func Open(ctx context.Context, dir, remote string) (*Repo, error) {
	r := &Repo{Remote: remote}
	out, err := r.gitIn(ctx, dir, "rev-parse", "--path-format=absolute", "--show-toplevel", "--git-common-dir")
	if err != nil {
		return nil, fmt.Errorf("run this command in a git checkout: %w", err)
	}
	r.Root, r.dir, _ = strings.Cut(out, "\n")
	r.dir = git.SharedDir(r.dir)
	if r.Subdir, err = r.gitIn(ctx, dir, "rev-parse", "--show-prefix"); err != nil {
		return nil, err
	}
	r.Subdir = strings.TrimSuffix(r.Subdir, "/")
	sign, err := r.run(ctx, r.Root, "", nil, "config", "--type=bool", "--default=false", "commit.gpgSign")
	if sign == "true" {
		r.Signing, err = r.git(ctx, "config", "--default=openpgp", "gpg.format")
	}
	if err != nil {
		return nil, err
	}
	r.Clone = logins.Hostname() + ":" + r.dir
	if r.Store = r.Clone; remote != "" {
		url, err := r.git(ctx, "remote", "get-url", "--", remote)
		if err != nil {
			return nil, fmt.Errorf("the repository has no remote %q; add it with git remote add", remote)
		}
		if !filepath.IsAbs(url) && !strings.ContainsAny(url, ":~") { // relative to the checkout, not to a worktree
			r.relativeURL = url
		}
		if r.Store, err = repopath.Repository(url); err != nil {
			r.Store = text.Redact(url)
		}
	}
	for _, role := range []string{"AUTHOR", "COMMITTER"} {
		if _, err := r.git(ctx, "var", "GIT_"+role+"_IDENT"); err != nil {
			r.identity = append(r.identity, "GIT_"+role+"_NAME=Quorate crew", "GIT_"+role+"_EMAIL=crew@localhost")
		}
	}
	return r, nil
}

// hookSettings overrides the user's configuration for the commands that run hooks.
var hookSettings = []string{"core.fsmonitor=false", "gc.auto=0", "maintenance.auto=false", "color.ui=false",
	"core.sparseCheckout=false", "i18n.commitEncoding=UTF-8"}

// settings overrides it for all other commands, where it would prompt, run programs or change a merge.
var settings = append([]string{"core.hooksPath=" + os.DevNull,
	"commit.gpgSign=false", "merge.verifySignatures=false", "merge.autoStash=false", "rerere.enabled=false",
	"submodule.recurse=false", "log.showSignature=false", "trailer.separators=:", "i18n.logOutputEncoding=UTF-8"}, hookSettings...)

// git runs a git command that does not use a working tree.
func (r *Repo) git(ctx context.Context, args ...string) (string, error) {
	return r.gitIn(ctx, r.Root, args...)
}

// gitIn runs a local git command to its end even if ctx ends, because a killed command leaves lock files.
func (r *Repo) gitIn(ctx context.Context, dir string, args ...string) (string, error) {
	return r.run(context.WithoutCancel(ctx), dir, "", settings, args...)
}

// network runs a fetch, or a push that sends none of the project's files. It runs no hooks.
func (r *Repo) network(ctx context.Context, args ...string) (string, error) {
	return r.run(ctx, r.Root, "", settings, args...)
}

func (r *Repo) run(ctx context.Context, dir, input string, config []string, args ...string) (string, error) {
	env := append([]string{"LC_ALL=C"}, r.identity...) // some of git's messages are parsed
	out, err := git.Options{Dir: dir, Config: config, Env: env, Stdin: input}.Run(ctx, args...)
	return strings.TrimSuffix(out, "\n"), err
}

// exitedWith reports whether err is from a command that returned the exit code.
func exitedWith(err error, code int) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == code
}

// resolve returns the commit that name refers to, or "" if there is none.
func (r *Repo) resolve(ctx context.Context, name string) (string, error) {
	commit, err := r.git(ctx, "rev-parse", "--quiet", "--verify", "--end-of-options", name+"^{commit}")
	if exitedWith(err, 1) {
		return "", nil
	}
	return commit, err
}

// Contains reports whether ancestor is in the history of commit. It returns false if either is missing.
func (r *Repo) Contains(ctx context.Context, commit, ancestor string) bool {
	_, err := r.git(ctx, "merge-base", "--is-ancestor", "--end-of-options", ancestor, commit)
	return err == nil
}

// checkedOut returns the working tree in which branch is checked out, or the git directory in which it is
// being rebased or bisected, or "". A TargetLock does not count.
func (r *Repo) checkedOut(ctx context.Context, branch string) (dir string, err error) {
	defer r.lockWorktrees()()
	out, err := r.git(ctx, "worktree", "list", "--porcelain")
	for line := range strings.SplitSeq(out, "\n") {
		if path, ok := strings.CutPrefix(line, "worktree "); ok {
			dir = path
		} else if line == "branch "+heads+branch && !isLockTree(dir) {
			return dir, nil
		}
	}
	gitDirs := []string{r.dir}
	linked, _ := os.ReadDir(filepath.Join(r.dir, "worktrees")) // there may be none
	for _, e := range linked {
		gitDirs = append(gitDirs, filepath.Join(r.dir, "worktrees", e.Name()))
	}
	for _, dir := range gitDirs {
		for _, name := range []string{"rebase-merge/head-name", "rebase-apply/head-name", "BISECT_START"} {
			if b, err := os.ReadFile(filepath.Join(dir, name)); err == nil && strings.TrimPrefix(strings.TrimSpace(string(b)), heads) == branch {
				return dir, nil
			}
		}
	}
	return "", err
}

const heads = "refs/heads/"

// paths splits the output of a git command with the option -z.
func paths(out string) []string {
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 })
}
