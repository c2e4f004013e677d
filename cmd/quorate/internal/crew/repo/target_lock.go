package repo

// A slot shares the repository's branches, so an agent could check out the target and merge into it. Git refuses
// to check out a branch twice. While an agent runs, an empty worktree therefore has the target checked out.
//
//   - The worktree exists only during turns, so the owner can repair the target of an idle or paused run.
//   - Its runner holds a file lock beside it. Without that lock, it is left from a crash, and anyone may delete it.
//   - Git's refusal prints its path, so its name is the remedy. The name has no spaces, because scripts split the
//     output of git worktree list at them.
//   - Each runner has its own, and a merge queue ignores them all.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/gofrs/flock"
)

const (
	lockTreeName = "locked-by-a-crew--after-a-crash-run-quorate-crew-unlock"
	lockFileName = "target.lock"
)

func isLockTree(dir string) bool { return filepath.Base(dir) == lockTreeName }

// TargetLock keeps git from checking out a local target while it has holders. It is safe for concurrent use.
type TargetLock struct {
	repo   *Repo
	branch string
	dir    string

	mu      sync.Mutex
	holders int
	file    *flock.Flock // locked while there are holders
}

// TargetLock returns the lock of the runner whose worktrees are in home.
func (r *Repo) TargetLock(home, branch string) *TargetLock {
	return &TargetLock{repo: r, branch: branch, dir: filepath.Join(home, lockTreeName), file: flock.New(filepath.Join(home, lockFileName))}
}

// Acquire adds a holder, who must call Release unless there is an error.
func (l *TargetLock) Acquire(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holders > 0 {
		l.holders++
		return nil
	}
	tip, err := l.repo.ExistingTip(ctx, l.branch)
	if err != nil {
		return err
	}
	defer l.repo.lockWorktrees()()
	if err := l.add(ctx, tip); err != nil {
		_ = l.repo.removeLockTree(ctx, l.dir) // it may not exist
		_ = l.file.Close()
		return fmt.Errorf("%w: cannot lock %s; correct the cause, or pass --no-target-lock: %w", ErrBlocked, l.branch, err)
	}
	l.holders = 1
	return nil
}

func (l *TargetLock) add(ctx context.Context, tip string) error {
	if err := l.file.Lock(); err != nil {
		return err
	}
	if err := os.RemoveAll(l.dir); err != nil {
		return err
	}
	if _, err := l.repo.git(ctx, "worktree", "add", "--force", "--force", "--detach", "--no-checkout", l.dir, tip); err != nil {
		return err
	}
	gitDir, err := l.repo.gitIn(ctx, l.dir, "rev-parse", "--absolute-git-dir")
	if err != nil {
		return err
	}
	// An agent that follows the path in git's refusal must not be able to merge or commit there.
	if err := os.WriteFile(filepath.Join(gitDir, "index.lock"), nil, 0o644); err != nil {
		return err
	}
	_, err = l.repo.gitIn(ctx, l.dir, "symbolic-ref", "HEAD", heads+l.branch)
	return err
}

// Held reports whether the lock has a holder.
func (l *TargetLock) Held() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.holders > 0
}

// Release removes a holder. After an error, [Repo.UnlockTargets] can delete the worktree.
func (l *TargetLock) Release(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders--
	if l.holders > 0 {
		return nil
	}
	defer l.repo.lockWorktrees()()
	return errors.Join(l.repo.removeLockTree(ctx, l.dir), l.file.Close())
}

// removeLockTree deletes the directory first, because git refuses to remove a damaged worktree.
func (r *Repo) removeLockTree(ctx context.Context, dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	_, err := r.git(ctx, "worktree", "remove", "--force", "--force", dir)
	return err
}

// UnlockTargets ends the locks that killed runners have left. It returns their branches, and those that
// active runners have locked.
func (r *Repo) UnlockTargets(ctx context.Context) (unlocked, active []string, err error) {
	defer r.lockWorktrees()()
	out, err := r.git(ctx, "worktree", "list", "--porcelain")
	if err != nil {
		return nil, nil, err
	}
	for entry := range strings.SplitSeq(out, "\n\n") {
		dir, attributes, _ := strings.Cut(strings.TrimPrefix(entry, "worktree "), "\n")
		if !isLockTree(dir) {
			continue
		}
		_, branch, _ := strings.Cut(attributes, "branch "+heads)
		branch, _, _ = strings.Cut(branch, "\n")
		switch removed, err := r.removeAbandoned(ctx, dir); {
		case err != nil:
			return unlocked, active, fmt.Errorf("cannot delete the worktree %q: %w", dir, err)
		case !removed:
			active = append(active, branch)
		case branch != "": // otherwise the crash came before the lock was complete
			unlocked = append(unlocked, branch)
		}
	}
	return unlocked, active, nil
}

// removeAbandoned deletes a lock's worktree unless its runner is alive.
func (r *Repo) removeAbandoned(ctx context.Context, dir string) (removed bool, err error) {
	file := flock.New(filepath.Join(filepath.Dir(dir), lockFileName))
	defer func() { _ = file.Close() }() // nothing was written
	free, err := file.TryLock()
	if !free && !errors.Is(err, fs.ErrNotExist) { // the runner's whole directory may have been deleted
		return false, err
	}
	return true, r.removeLockTree(ctx, dir)
}
