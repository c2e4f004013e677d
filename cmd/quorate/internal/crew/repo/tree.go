package repo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
)

// lockRetry is the pause between two attempts to lock a worktree.
const lockRetry = 200 * time.Millisecond

// Tree is a locked worktree with a detached HEAD. Only one goroutine may use it.
type Tree struct {
	Dir  string
	Env  []string // the environment of hooks; nil means that of this process
	repo *Repo
	lock *flock.Flock

	exclude, ignored, submodules []string // see claim

	edited  []string // see NoteEdit
	rewound string   // see Rewind
	stray   []string // see StrayBranches
	logged  int      // the length of headLog when the worktree was claimed
	scripts string   // see AgentEnv
}

// claim records that a worktree may have unsaved work. It is a file beside the worktree, so it survives
// a crash and whatever an agent does inside.
type claim struct {
	Task       string   `json:"task"`
	Start      string   `json:"start"` // the commit that the files came from
	GitDir     string   `json:"git_dir"`
	Exclude    []string `json:"exclude"`    // untracked files that were there before the agent started
	Ignored    []string `json:"ignored"`    // likewise for ignored files, and directories that had only those
	Submodules []string `json:"submodules"` // those that already had changes

	Unnormalized map[string]string `json:"unnormalized,omitempty"`
}

const claimSuffix = ".task"

// Lock waits until no other process uses the worktree at dir, which need not exist. It then saves any
// work that a crash has left there.
func (r *Repo) Lock(ctx context.Context, dir string) (*Tree, error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return nil, err
	}
	t := &Tree{Dir: dir, repo: r, lock: flock.New(dir + ".lock")}
	if _, err := t.lock.TryLockContext(ctx, lockRetry); err != nil {
		return nil, fmt.Errorf("the worktree %s is in use: %w", dir, err)
	}
	if err := t.recover(context.WithoutCancel(ctx)); err != nil {
		t.Unlock()
		return nil, fmt.Errorf("cannot save the work that is left in %s: %w", dir, err)
	}
	return t, nil
}

// Unlock lets others use the worktree.
func (t *Tree) Unlock() { _ = t.lock.Close() } // the lock also ends with the process

// lockWorktrees keeps this and the clone's other runners from adding or listing worktrees.
func (r *Repo) lockWorktrees() (unlock func()) {
	r.worktrees.Lock()
	others := flock.New(r.dir, flock.SetFlag(os.O_RDONLY))
	_ = others.Lock() // some file systems cannot lock a directory, and a single runner does not need to
	return func() {
		_ = others.Close()
		r.worktrees.Unlock()
	}
}

// Recover saves the work that a crash has left in the worktrees below dir, except in those that are in use.
func (r *Repo) Recover(ctx context.Context, dir string) error {
	entries, _ := os.ReadDir(dir) // there are none before the first run
	for _, e := range entries {
		name, claimed := strings.CutSuffix(e.Name(), claimSuffix)
		if !claimed && !(e.IsDir() && r.reviewedIn(ctx, filepath.Join(dir, name))) {
			continue
		}
		brief, cancel := context.WithTimeout(ctx, lockRetry)
		t, err := r.Lock(brief, filepath.Join(dir, name))
		cancel()
		if err == nil {
			t.Unlock()
		} else if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	return nil
}

// reviewedIn reports whether the worktree at dir is isolated without a claim, as it is during a review.
// An interruption may have left only its section of the configuration.
func (r *Repo) reviewedIn(ctx context.Context, dir string) bool {
	t := &Tree{Dir: dir, repo: r}
	if _, err := t.readClaim(); err == nil {
		return false
	}
	gitDir := t.gitDir(ctx)
	return gitDir != "" && (isolated(gitDir) || r.hasInclude(ctx, gitDir))
}

func (t *Tree) git(ctx context.Context, args ...string) (string, error) {
	return t.repo.gitIn(ctx, t.Dir, args...)
}

// gitOn runs a command that reads a list of files.
func (t *Tree) gitOn(ctx context.Context, files []string, args ...string) error {
	_, err := t.repo.run(context.WithoutCancel(ctx), t.Dir, strings.Join(files, "\x00"), settings, args...)
	return err
}

// WorkDir returns the starting directory in this worktree.
func (t *Tree) WorkDir() string { return filepath.Join(t.Dir, t.repo.Subdir) }

// gitDir returns the worktree's own git directory, or "" if the worktree is missing or damaged. Git
// commands in a damaged one would apply to whichever repository contains it.
func (t *Tree) gitDir(ctx context.Context) string {
	out, _ := t.git(ctx, "rev-parse", "--path-format=absolute", "--git-dir", "--show-toplevel") // an error means damaged
	dir, top, _ := strings.Cut(out, "\n")
	if !sameFile(top, t.Dir) || !sameFile(filepath.Dir(filepath.Dir(dir)), t.repo.dir) {
		return ""
	}
	return dir
}

var (
	// ErrDamaged means that git cannot save a worktree.
	ErrDamaged = errors.New("git cannot save the worktree")
	// ErrSubmodule means that a worktree was saved, except for changes inside a submodule.
	ErrSubmodule = errors.New("a crew cannot merge changes inside a submodule")
)

// repairedGitDir is like gitDir, but first restores a claimed worktree's .git if that was deleted or replaced.
func (t *Tree) repairedGitDir(ctx context.Context) string {
	if dir := t.gitDir(ctx); dir != "" {
		return dir
	}
	c, err := t.readClaim()
	if _, statErr := os.Stat(c.GitDir); err != nil || statErr != nil {
		return ""
	}
	link := filepath.Join(t.Dir, ".git")
	_ = os.Rename(link, t.Dir+".git-"+timestamp())                  // it may not exist
	_ = os.WriteFile(link, []byte("gitdir: "+c.GitDir+"\n"), 0o644) // after a failure, the worktree is still damaged
	return t.gitDir(ctx)
}

func timestamp() string { return time.Now().Format("20060102-150405.000") }

func (t *Tree) readClaim() (c claim, err error) {
	b, err := os.ReadFile(t.Dir + claimSuffix)
	if err == nil {
		err = json.Unmarshal(b, &c)
	}
	return c, err
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// recover undoes the effects of a crash. A worktree that cannot be saved is moved aside with all its files.
func (t *Tree) recover(ctx context.Context) error {
	if _, err := os.Lstat(t.Dir); err == nil {
		if err := proc.KillStrays(t.Dir); err != nil {
			return err
		}
		dir, err := t.repairedGitDir(ctx), ErrDamaged
		if dir != "" {
			_, _, err = t.save(ctx, dir, true)
		}
		if errors.Is(err, ErrDamaged) {
			if c, err := t.readClaim(); err == nil {
				t.repo.removeInclude(ctx, c.GitDir)
			}
			err = os.Rename(t.Dir, t.Dir+".damaged-"+timestamp())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrSubmodule) {
			return err
		}
	}
	if err := os.Remove(t.Dir + claimSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Checkout discards the worktree's content and checks out commit. Ignored files, such as installed
// dependencies, are kept unless pristine is true.
func (t *Tree) Checkout(ctx context.Context, commit string, pristine bool) error {
	if err := t.recover(ctx); err != nil {
		return err
	}
	if _, err := os.Lstat(t.Dir); err != nil {
		unlock := t.repo.lockWorktrees()
		_, err = t.repo.git(ctx, "worktree", "add", "--force", "--force", "--detach", "--no-checkout", t.Dir, commit)
		unlock()
		if err != nil {
			return err
		}
	}
	_, _ = t.git(ctx, "rebase", "--quit") // fails unless an agent has left a rebase unfinished
	clean := []string{"clean", "-ffdq"}
	if pristine {
		clean = append(clean, "-x")
	}
	for _, args := range [][]string{{"update-ref", "--create-reflog", "--no-deref", "HEAD", commit}, {"reset", "--quiet", "--hard"}, clean} {
		if _, err := t.git(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// Setup calls run, which prepares the worktree, and then reverts its changes to tracked files that were
// unchanged before. The files that it creates, and the included ones, will not be saved.
func (t *Tree) Setup(ctx context.Context, included []string, run func() error) error {
	before, err := t.git(ctx, "diff", "--name-only", "--no-ext-diff", "-z")
	if err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}
	after, err := t.git(ctx, "ls-files", "--modified", "-z")
	if err != nil {
		return err
	}
	if changed := slices.DeleteFunc(paths(after), func(p string) bool { return strings.Contains("\x00"+before, "\x00"+p+"\x00") }); len(changed) > 0 {
		if err := t.gitOn(ctx, changed, "checkout-index", "--force", "-z", "--stdin"); err != nil {
			return err
		}
	}
	untracked, err := t.git(ctx, "ls-files", "--others", "--exclude-standard", "-z")
	if err != nil {
		return err
	}
	ignored, err := t.git(ctx, "ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z")
	t.exclude, t.ignored, t.submodules = append(paths(untracked), included...), paths(ignored), t.changedSubmodules(ctx)
	return err
}

// Status returns a text that changes with HEAD and with the set of changed files.
func (t *Tree) Status(ctx context.Context) (string, error) {
	return t.git(ctx, "status", "--porcelain=v2", "--branch", "--untracked-files=all", "-z")
}

// Claim assigns the worktree to a task. Its changes then become that task's work, even after a crash.
// The worktree has the task's stash; see [Tree.AgentEnv].
func (t *Tree) Claim(ctx context.Context, task string) error {
	head, err := t.git(ctx, "rev-parse", "HEAD")
	if err != nil {
		return err
	}
	unnormalized, err := t.unnormalized(ctx)
	if err != nil {
		return err
	}
	b, _ := json.Marshal(claim{task, head, t.gitDir(ctx), t.exclude, t.ignored, t.submodules, unnormalized}) // has only strings
	stash, err := t.repo.Stashes(ctx, task)
	if err != nil {
		return err
	}
	t.logged = len(t.headLog(ctx))
	if err := t.isolate(ctx, stash); err != nil {
		return err
	}
	if err := replaceFile(t.Dir+claimSuffix, string(b), 0o644); err != nil {
		return err
	}
	return t.restoreDropped(ctx, task, head)
}
