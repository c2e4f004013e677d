package crew

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client/durable"
)

// commandResult is the result of the test or setup command.
type commandResult struct {
	output  string // of a command that passed; not redacted
	failure string // the redacted output and exit status of one that failed
}

// test runs the setup and the tests on a commit, in the merge worktree without any other file.
func (r *runner) test(ctx context.Context, tree *repo.Tree, commit string, a *durable.Attempt) (commandResult, error) {
	if err := tree.Checkout(ctx, commit, true); err != nil {
		return commandResult{}, err
	}
	unlock, err := r.lockInstall(ctx)
	if err != nil {
		return commandResult{}, err
	}
	defer unlock()
	if failure, err := r.setUpLocked(ctx, tree, r.pool.mergePlace, a); failure != "" || err != nil {
		return commandResult{failure: failure}, err
	}
	return r.shell(ctx, r.pool.mergePlace, r.Test, a)
}

// setUp copies the included files into a worktree and runs the setup command. It returns a description
// of that command's failure, or "".
func (r *runner) setUp(ctx context.Context, tree *repo.Tree, at place, a *durable.Attempt) (failure string, err error) {
	unlock, err := r.lockInstall(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	return r.setUpLocked(ctx, tree, at, a)
}

// setUpLocked is setUp for a caller of lockInstall.
func (r *runner) setUpLocked(ctx context.Context, tree *repo.Tree, at place, a *durable.Attempt) (failure string, err error) {
	if _, err := os.Stat(tree.WorkDir()); err != nil {
		return "The starting directory " + r.Repo.Subdir + " is not in the commit.", os.MkdirAll(tree.WorkDir(), 0o755)
	}
	included, err := tree.Include(ctx)
	if err != nil {
		return "", err
	}
	err = tree.Setup(ctx, included, func() error {
		res, err := r.shell(ctx, at, r.Setup, a)
		failure = excerpt(res.failure, "", maxOutput)
		return err
	})
	return failure, err
}

// shell runs a command line, if it is not empty, in the starting directory. The end
// of its output goes to the log of a, which may be nil.
func (r *runner) shell(ctx context.Context, at place, line string, a *durable.Attempt, env ...string) (res commandResult, err error) {
	if line == "" {
		return res, nil
	}
	limited, timeout := ctx, fmt.Errorf("it did not finish within %s (--test-timeout)", r.TestTimeout)
	if r.TestTimeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeoutCause(ctx, r.TestTimeout, timeout)
		defer cancel()
	}
	end := &proc.Tail{Max: maxCapture}
	err = proc.Run(limited, proc.Spec{Args: proc.Shell(line), Dir: filepath.Join(at.dir, r.Repo.Subdir), Env: at.environ(env...), Stdout: end, Stderr: end})
	output := colorCode().ReplaceAllString(strings.TrimSpace(end.String()), "")
	if a != nil && output != "" {
		a.Logf("%s", tail(text.Redact(tail(output, 2*maxOutput)), maxOutput)) // the redaction needs whole lines
	}
	if _, exited := errors.AsType[*exec.ExitError](err); ctx.Err() == nil && (exited || errors.Is(err, timeout)) {
		res.failure = fmt.Sprintf("%s\n`%s`: %v", text.Redact(excerpt(output, "", maxLog)), text.Redact(line), err)
		return res, nil
	}
	return commandResult{output: output}, err
}
