package crew

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// Open checks out a task's work in the worktree of its conversation, and runs its agent there on the
// terminal. It runs the user's shell instead if asked to, or if the conversation cannot be resumed.
// Afterwards it saves the changes to the task's branch, which it returns.
func Open(ctx context.Context, r *repo.Repo, t *api.Task, shell bool) (branch string, err error) {
	s := backlog.StateOf(t)
	switch item := backlog.ItemOf(t); {
	case t.Action != backlog.Action:
		return "", fmt.Errorf("%s is not a crew's task", t.TaskID)
	case item.Status == backlog.Merged:
		return "", fmt.Errorf("the task is merged into %s as %.12s", item.Branch, item.Commit)
	case t.LeaseExpires != nil || s.Phase == backlog.PhaseMerge && !finished(t):
		return "", fmt.Errorf("a run is working on the task; follow it with quorate task logs %s", t.TaskID)
	case s.Slot == "":
		return "", errors.New("no agent has worked on the task yet")
	}
	// The path comes from the cluster. Only a worktree that a run has made for this clone may be reset.
	dir, local := strings.CutPrefix(s.Slot, logins.Hostname()+":")
	if _, err := os.Stat(dir + ".lock"); !local || err != nil || !strings.HasSuffix(filepath.Dir(filepath.Dir(dir)), "-"+r.CloneID()) {
		return "", fmt.Errorf("the task's worktree %s belongs to another host or clone; its work is on the branch %s of %s", s.Slot, s.Branch, s.Store)
	}
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	tree, err := r.Lock(brief, dir)
	if errors.Is(err, context.DeadlineExceeded) {
		return "", fmt.Errorf("a run is using the task's worktree for another task; try again later, or check out the branch %s", s.Branch)
	} else if err != nil {
		return "", err
	}
	defer tree.Unlock()
	if err := checkOut(ctx, r, tree, repo.Work{Task: t.TaskID, Branch: s.Branch, Commit: cmp.Or(s.Commit, s.Base)}); err != nil {
		return "", err
	}
	args := []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh")}
	if d, err := driver.New(driver.Config{Name: s.Agent}); err == nil && !shell && s.Conversation != "" && !strings.HasPrefix(s.Conversation, "-") {
		if resume := d.Interactive(s.Conversation); resume != nil {
			args = resume
		}
	}
	cmd := exec.Command(args[0], args[1:]...) // Ctrl-C belongs to the program, so ctx does not stop it
	if st, err := os.Stat(filepath.Join(dir, s.Subdir)); err == nil && st.IsDir() && filepath.IsLocal(s.Subdir) {
		dir = filepath.Join(dir, s.Subdir)
	}
	env := append(git.Environ(), "PWD="+dir, "QUORATE_CREW=1")
	cmd.Dir = dir
	if cmd.Env, err = tree.PersonEnv(ctx, env); err != nil {
		return "", errors.Join(err, tree.EndIsolation(ctx))
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	runErr := cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](runErr); exited {
		runErr = nil
	}
	branch, commit, err := tree.Save(ctx)
	if err != nil || r.Remote == "" {
		return branch, errors.Join(runErr, err)
	}
	ctx = context.WithoutCancel(ctx)
	w := repo.Work{Task: t.TaskID, Branch: branch, Commit: commit, Base: s.Base}
	tree.Env = env // Save has deleted the scripts that cmd.Env names
	if err = errors.Join(checkPublishable(ctx, r, w), tree.Checkout(ctx, commit, false)); err == nil {
		w, err = tree.Publish(ctx, w, repo.Message{Subject: cmp.Or(s.Subject, backlog.ItemOf(t).Title), Trailers: s.Trailers})
	}
	if err != nil {
		err = fmt.Errorf("the work is saved on the local branch %s, but was not pushed: %w", branch, err)
	}
	return w.Branch, errors.Join(runErr, err)
}

func checkOut(ctx context.Context, r *repo.Repo, tree *repo.Tree, w repo.Work) error {
	commit, err := r.Latest(ctx, w)
	if err != nil {
		return err
	}
	if err := tree.Checkout(ctx, commit, false); err != nil {
		return err
	}
	included, err := tree.Include(ctx)
	if err != nil {
		return err
	}
	if err := tree.Setup(ctx, included, func() error { return nil }); err != nil {
		return err
	}
	return tree.Claim(ctx, w.Task)
}
