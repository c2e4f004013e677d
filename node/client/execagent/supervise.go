package execagent

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// Supervisor runs commands for the handlers of a [client.WorkConfig], and stops them as an [Agent] stops its own.
// The zero value is ready for concurrent use. Close it after the last command.
type Supervisor struct {
	guards guardPool
}

// Close ends the idle guard processes, which the Supervisor keeps for further commands.
func (s *Supervisor) Close() { s.guards.close() }

// Run runs cmd until it exits or ctx ends. The caller chooses the command's arguments, environment and streams.
// The writers must not fail.
//
// It returns the error of [exec.Cmd.Wait]. If the command had to be stopped, it returns the cause of ctx instead.
func (s *Supervisor) Run(ctx context.Context, cmd *exec.Cmd, grace time.Duration) error {
	if err := checkPlatform(); err != nil {
		return err
	}
	g, err := s.guards.get()
	if err != nil {
		return fmt.Errorf("cannot start the guard process: %w", err)
	}
	defer s.guards.put(g)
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
