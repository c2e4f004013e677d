package crew

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client/durable"
)

// maxOutput limits the end of a failed command's output that is passed on.
const maxOutput = 8 << 10

// test runs the setup and the tests in the merge worktree. It returns a description of their failure, or "".
func (r *runner) test(ctx context.Context, tree *repo.Tree, a *durable.Attempt) (failure string, err error) {
	if failure, err = r.setUp(ctx, tree, r.pool.mergePlace, a); failure != "" || err != nil {
		return failure, err
	}
	return r.shell(ctx, r.pool.mergePlace, r.Test, a)
}

// setUp copies the included files into a worktree and runs the setup command. It returns a description
// of that command's failure, or "".
func (r *runner) setUp(ctx context.Context, tree *repo.Tree, at place, a *durable.Attempt) (failure string, err error) {
	included, err := tree.Include(ctx)
	if err != nil {
		return "", err
	}
	err = tree.Setup(ctx, included, func() (err error) {
		failure, err = r.shell(ctx, at, r.Setup, a)
		return err
	})
	return failure, err
}

// shell runs a command line, if it is not empty, and returns a description of its failure, or "". The end
// of its output goes to the log of a, which may be nil.
func (r *runner) shell(ctx context.Context, at place, line string, a *durable.Attempt) (failure string, err error) {
	if line == "" {
		return "", nil
	}
	limited, timeout := ctx, fmt.Errorf("it did not finish within %s (--test-timeout)", r.TestTimeout)
	if r.TestTimeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeoutCause(ctx, r.TestTimeout, timeout)
		defer cancel()
	}
	end := &proc.Tail{Max: 2 * maxOutput} // cut again after the redaction, which needs whole lines
	err = proc.Run(limited, proc.Spec{Args: proc.Shell(line), Dir: at.dir, Env: at.environ(), Stdout: end, Stderr: end})
	output := tail(text.Redact(strings.TrimSpace(end.String())), maxOutput)
	if a != nil && output != "" {
		a.Logf("%s", output)
	}
	if _, exited := errors.AsType[*exec.ExitError](err); ctx.Err() == nil && (exited || errors.Is(err, timeout)) {
		return fmt.Sprintf("%s\n`%s`: %v", output, text.Redact(line), err), nil
	}
	return "", err
}
