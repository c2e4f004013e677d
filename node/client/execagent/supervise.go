package execagent

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// Supervise runs cmd for a handler of [client.WorkConfig], and stops it as an [Agent] stops its commands. The caller
// chooses the command's arguments, environment and streams. The writers must not fail.
//
// It returns the error of [exec.Cmd.Wait]. If the command had to be stopped, it returns the cause of ctx instead.
func Supervise(ctx context.Context, cmd *exec.Cmd, grace time.Duration) error {
	if err := checkPlatform(); err != nil {
		return err
	}
	g, err := newGuard()
	if err != nil {
		return fmt.Errorf("cannot start the guard process: %w", err)
	}
	defer g.end()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p, err := start(cmd, g)
	if err != nil {
		return fmt.Errorf("cannot start the command: %w", err)
	}
	if p.supervise(ctx, grace) {
		return context.Cause(ctx)
	}
	return p.err
}
