package execagent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Config configures an Agent. Zero fields take the default.
type Config struct {
	Client   *client.Client
	Manifest api.Manifest
	Command  []string
	Max      int           // concurrent tasks; default 1
	Timeout  time.Duration // per task; default none
	Grace    time.Duration // between SIGTERM and SIGKILL of the command; default 5 s
	Drain    time.Duration // how long commands may keep running after Run's context is done; default 1 min
	Logger   *slog.Logger
	// HideLog keeps the commands' output out of the task log (quorate task logs). A
	// failure's error still includes the tail of standard error.
	HideLog   bool
	ExitCodes ExitCodes
	// Unless Manifest.Version is set, the agent's version is a digest of Command, the scripts that it
	// names, the files at or below Sources, and Revision.
	Sources  []string
	Revision string
	// LastLine makes the last line of standard output that is not blank the result. Earlier lines go to
	// the task log, so their size is not limited.
	LastLine bool
	// Dependencies sets QUORATE_DEPENDENCIES to the IDs in the task's After, separated by spaces. A lease lacks them,
	// so the agent reads each task before it starts the command.
	Dependencies bool
	// Env, if set, returns additional environment variables for a task's command, as NAME=VALUE.
	Env func(api.Lease) []string
	// StateDir, if set, is where outcomes are kept until the cluster has them, also through a restart. Agents
	// can share it.
	StateDir string
}

// ErrStateDir means that [Config.StateDir] is not usable.
var ErrStateDir = errors.New("cannot keep outcomes in the state directory")

// Agent runs a command for each task it is given.
type Agent struct {
	cfg      Config
	abort    context.Context    // cancelled by Abort
	stop     context.CancelFunc // cancels abort
	draining <-chan struct{}    // closed when the context of Run ends
	// effect marks the command as an action's effect: exit code 0 means that the effect happened.
	effect bool
	stdin  []byte // the command's input; nil: the lease

	version *version       // nil if the manifest declares a version
	spool   *spool         // nil without a StateDir
	steps   *stepServer    // set by Run; nil if commands cannot use steps
	guards  *guardPool     // set by Run
	uploads sync.WaitGroup // goroutines that upload task logs
}

// maxTasks bounds Max.
const maxTasks = 1024

// New validates cfg and returns an Agent.
func New(cfg Config) (*Agent, error) {
	if err := checkPlatform(); err != nil {
		return nil, err
	}
	if len(cfg.Command) == 0 {
		return nil, errors.New("execagent: no command: specify it after --")
	}
	if cfg.Max < 0 || cfg.Max > maxTasks {
		return nil, fmt.Errorf("execagent: max %d is out of range; use 1 to %d", cfg.Max, maxTasks)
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
	if cfg.Manifest.Version == "" {
		var err error
		if a.version, err = newVersion(&cfg); err != nil {
			return nil, fmt.Errorf("execagent: %w", err)
		}
	}
	if cfg.StateDir != "" {
		var err error
		if a.spool, err = openSpool(cfg.StateDir, cfg.Manifest.AgentID, cfg.Logger); err != nil {
			return nil, fmt.Errorf("execagent: %w: %w", ErrStateDir, err)
		}
	}
	a.abort, a.stop = context.WithCancel(context.Background())
	return a, nil
}

// Run performs tasks until ctx is done. It then stops taking tasks, lets running commands finish,
// and returns nil. It returns an error if the agent is rejected or another process takes its ID.
func (a *Agent) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(a.abort, stop)()
	a.draining = ctx.Done()
	a.guards = new(guardPool)
	defer a.guards.close()
	var err error
	if a.steps, err = listenForSteps(); err != nil {
		a.cfg.Logger.Warn("cannot create a socket, so commands cannot use `quorate step`", "layer", "L1", "error", err)
	} else {
		defer a.steps.stop()
	}
	work := client.WorkConfig{Manifest: a.cfg.Manifest, Concurrency: a.cfg.Max, Credit: a.cfg.Max, Perform: a.perform,
		Drain: a.cfg.Drain, Abort: a.abort.Done(), Grace: a.cfg.Grace, Logger: a.cfg.Logger}
	var watcher sync.WaitGroup
	if a.version != nil {
		work.Version = a.version.String
		watcher.Go(func() { a.watchVersion(ctx) })
	}
	worked := make(chan struct{})
	if a.spool != nil {
		work.Store = a.spool
		watcher.Go(func() { a.spool.syncLoop(worked) })
	}
	err = a.cfg.Client.WorkWith(ctx, work)
	close(worked)
	stop()
	watcher.Wait()
	a.uploads.Wait()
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

// dependencyEnv returns the variable of [Config.Dependencies]. An agent that may not read the task runs without it.
func (a *Agent) dependencyEnv(ctx context.Context, id string) ([]string, error) {
	if !a.cfg.Dependencies {
		return nil, nil
	}
	t, err := a.cfg.Client.Task(ctx, id, 0)
	switch {
	case err == nil:
		return []string{"QUORATE_DEPENDENCIES=" + strings.Join(t.After, " ")}, nil
	case transient(err):
		return nil, err
	}
	a.cfg.Logger.Warn("cannot read the task, so QUORATE_DEPENDENCIES is not set", "layer", "L1", "task", id, "error", err)
	return nil, nil
}

// perform runs the command for one task. ctx is cancelled if the task is finished by another caller
// or is reassigned.
func (a *Agent) perform(ctx context.Context, t *client.Task) api.Settlement {
	if !a.checkVersion(ctx) {
		return api.Settlement{Verdict: api.VerdictRelease, NotDone: true, Error: "the agent's version changed"}
	}
	env, err := a.dependencyEnv(ctx, t.TaskID)
	if err != nil {
		return api.Settlement{Verdict: api.VerdictRelease, NotDone: true, Error: "cannot read the task's dependencies: " + err.Error()}
	}
	s := a.command(ctx, t.Lease, env...)
	if s.Verdict != api.VerdictComplete && s.Verdict != api.VerdictRelease && ctx.Err() == nil {
		a.cfg.Logger.Warn("the command failed", "layer", "L1", "task", t.TaskID, "attempt", t.Attempt, "error", s.Error)
	}
	return s
}
