package execagent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Config of an Agent. Zero fields take the default.
type Config struct {
	Client   *client.Client
	Manifest api.Manifest
	Command  []string
	Max      int           // tasks at a time; default 1
	Timeout  time.Duration // of one task; default none
	Grace    time.Duration // between SIGTERM and SIGKILL of the command; default 5 s
	Drain    time.Duration // for the commands under way at Run's end; default 1 min
	Logger   *slog.Logger
	// HideLog keeps what the commands write to standard error from those who look
	// on (quorate task logs); the end of it still explains a failure.
	HideLog   bool
	ExitCodes ExitCodes
}

// Agent runs a command for each task it is given.
type Agent struct {
	cfg      Config
	abort    context.Context    // ends with Abort
	stop     context.CancelFunc // of abort
	draining <-chan struct{}    // closed when the context of Run ends
	// effect: the command is the effect of an action: if it exits 0 it has happened.
	effect bool
	stdin  []byte // the command reads it; nil: the lease

	showing sync.WaitGroup // what commands wrote is on its way to a node
}

// maxTasks bounds Max.
const maxTasks = 1024

// New checks the configuration.
func New(cfg Config) (*Agent, error) {
	if len(cfg.Command) == 0 {
		return nil, errors.New("execagent: no command: give it behind --")
	}
	if cfg.Max < 0 || cfg.Max > maxTasks {
		return nil, fmt.Errorf("execagent: max %d is not within 1 and %d", cfg.Max, maxTasks)
	}
	if err := cfg.ExitCodes.Validate(); err != nil {
		return nil, fmt.Errorf("execagent: %w", err)
	}
	cfg.Max = max(cfg.Max, 1)
	if cfg.Grace == 0 {
		cfg.Grace = 5 * time.Second
	}
	if cfg.Drain == 0 {
		cfg.Drain = time.Minute
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	a := &Agent{cfg: cfg}
	a.abort, a.stop = context.WithCancel(context.Background())
	return a, nil
}

// Run works until ctx ends; then it takes no more, lets the commands under way
// finish, and returns nil. An error means that the agent was refused, or that
// another process took its ID.
func (a *Agent) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(a.abort, stop)()
	a.draining = ctx.Done()
	err := a.cfg.Client.WorkWith(ctx, client.WorkConfig{Manifest: a.cfg.Manifest, Concurrency: a.cfg.Max, Credit: a.cfg.Max, Perform: a.perform,
		Drain: a.cfg.Drain, Abort: a.abort.Done(), Grace: a.cfg.Grace, Logger: a.cfg.Logger})
	a.showing.Wait()
	var e *api.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e) && e.Code == "session_fenced":
		return fmt.Errorf("execagent: another process runs as %s: %w", a.cfg.Manifest.AgentID, err)
	}
	return fmt.Errorf("execagent: %w", err)
}

// Abort ends Run without waiting for Drain: it stops the running commands and
// releases their tasks.
func (a *Agent) Abort() { a.stop() }

// perform runs the command for one task. ctx ends when the task is over or
// somebody else's.
func (a *Agent) perform(ctx context.Context, t *client.Task) api.Settlement {
	run := ctx
	if a.cfg.Timeout > 0 {
		var cancel context.CancelFunc
		run, cancel = context.WithTimeoutCause(run, a.cfg.Timeout, fmt.Errorf("timed out after %v", a.cfg.Timeout))
		defer cancel()
	}
	s := a.command(run, t.Lease)
	if s.Verdict != api.VerdictComplete && s.Verdict != api.VerdictRelease && ctx.Err() == nil {
		a.cfg.Logger.Warn("the command failed", "layer", "L1", "task", t.TaskID, "attempt", t.Attempt, "error", s.Error)
	}
	return s
}
