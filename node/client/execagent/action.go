package execagent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// ActionConfig is one effect that a command has, once.
type ActionConfig struct {
	// Declare asks for the go; its patience bounds how long another holder is
	// waited for. Settle says how it ended, until that is acknowledged.
	Declare, Settle *client.Client
	Action          api.ActionRequest // the instance is made here
	Command         []string
	Stdin           []byte                  // what the command reads; nil: the lease, as JSON
	Wait            time.Duration           // for the go; 0: not at all, negative: until it is decided
	Waiting         func(api.ActionVerdict) // called once, when there is no go yet; default: it is logged
	Grace           time.Duration           // between SIGTERM and SIGKILL; default 5 s
	Logger          *slog.Logger
	HideLog         bool // see Config
	ExitCodes       ExitCodes
}

// Perform gives a command the whole protocol: it declares the intent, runs the
// command if that is answered with go, renewing meanwhile, and says how it
// ended. The command line and the digest of Stdin are part of the intent
// ([api.Performance]): what was approved is what runs. A command that exits 0 has happened (its output is cut if it is over
// MaxResultBytes), one that exits otherwise has not, unless its verifier finds that it has,
// and of one that was killed nobody knows.
// It is killed before the lease ends if no node acknowledges a
// renewal: somebody else may hold the task then. The verdict is the last word
// of the cluster: done when the effect has happened, now or before.
func Perform(ctx context.Context, cfg ActionConfig) (api.ActionVerdict, error) {
	if len(cfg.Command) == 0 {
		return api.ActionVerdict{}, errors.New("execagent: an action needs a command")
	}
	if err := cfg.ExitCodes.Validate(); err != nil {
		return api.ActionVerdict{}, fmt.Errorf("execagent: %w", err)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Grace == 0 {
		cfg.Grace = 5 * time.Second
	}
	cfg.Action.InstanceID = rand.Text()
	v, err := declare(ctx, cfg)
	if err != nil || v.Decision != api.DecisionGo {
		return v, err
	}
	a := &Agent{effect: true, draining: ctx.Done(), stdin: cfg.Stdin, cfg: Config{Client: cfg.Settle, Manifest: api.Manifest{AgentID: cfg.Action.AgentID}, Command: cfg.Command,
		Grace: cfg.Grace, ExitCodes: cfg.ExitCodes, Logger: cfg.Logger, HideLog: cfg.HideLog}}
	defer a.showing.Wait()
	lease := api.Lease{TaskID: v.TaskID, Epoch: v.Epoch, FleetID: cfg.Action.FleetID, Action: cfg.Action.Action, Target: cfg.Action.Target,
		Input: cfg.Action.Input, Context: cfg.Action.Context, Guarantee: v.Guarantee, Attempt: 1, LeaseSeconds: v.LeaseSeconds,
		IdempotencyKey: v.IdempotencyKey, SessionID: cfg.Action.SessionID, AttemptTimeoutSeconds: v.AttemptTimeoutSeconds}
	if lease.Guarantee == "" { // a node of before it said so
		lease.Guarantee = cfg.Action.Guarantee
	}
	s, state, err := cfg.Settle.RunAttempt(ctx, client.Attempt{AgentID: cfg.Action.AgentID, Lease: lease, Grace: cfg.Grace,
		Perform: func(ctx context.Context) api.Settlement { return a.command(ctx, lease) }})
	switch {
	case s.Verdict == "":
		return v, fmt.Errorf("the command was not run: %w", err)
	case err != nil && s.NotDone:
		return v, err
	case err != nil: // the command ran, so a refused report must not read as "did not happen"
		s.Verdict, s.Error = api.VerdictUnknown, fmt.Sprintf("%s; the cluster refused the report: %v", cmp.Or(s.Error, "exit status 0"), err)
	}
	v.State, v.Result = state, s.Result
	return conclude(v, s, api.ExactlyOnce(lease.Guarantee))
}

// conclude returns the outcome of an action from its settlement and from v.State, the
// state that the cluster gave the task in response.
func conclude(v api.ActionVerdict, s api.Settlement, once bool) (api.ActionVerdict, error) {
	doubt := s.Verdict != api.VerdictFail && !s.NotDone
	switch {
	case s.Verdict == api.VerdictComplete:
		v.Decision, v.State = api.DecisionDone, "completed"
		return v, nil
	case v.State == "unknown" || doubt && once:
		v.Decision = api.DecisionUnknown
		return v, api.Errorf(409, 7, "unknown_verify_first", api.RetryNo, "task %s may have happened: %s", v.TaskID, s.Error).
			WithHint("its verify or rollback settles it, or `quorate task resolve %s`; then run this again", v.TaskID)
	case doubt:
		v.Decision = api.DecisionUnknown
		return v, api.Errorf(409, 7, "action_killed", api.RetryNo, "task %s may have happened: %s", v.TaskID, s.Error).
			WithHint("the same again does it a second time; only exactly_once finds out first")
	}
	return v, api.Errorf(409, 7, "action_failed", api.RetryNo, "task %s did not happen: %s", v.TaskID, s.Error)
}

// declare asks for the go, and waits for it as long as it may.
func declare(ctx context.Context, cfg ActionConfig) (api.ActionVerdict, error) {
	intent := cfg.Action
	p, err := performance(&intent, cfg.Command, cfg.Stdin)
	if err == nil {
		intent.Context, err = p.In(intent.Context)
	}
	if err != nil {
		return api.ActionVerdict{}, err
	}
	until := time.Now().Add(cfg.Wait)
	var waits api.ActionVerdict // the last that was told
	for {
		left := time.Until(until)
		if cfg.Wait < 0 {
			left = askAgain
		}
		if waits.TaskID != "" { // whoever waits is told first
			intent.WaitSeconds = max(min(left, askAgain), 0).Seconds()
		}
		v, err := cfg.Declare.Declare(ctx, intent)
		switch {
		case err != nil && waits.TaskID != "" && ctx.Err() == nil && left > 0 && unheard(err):
			cfg.Logger.Warn("nobody answers while the action waits", "layer", "L2", "task", waits.TaskID, "error", err)
			continue
		case err != nil || v.Decision != api.DecisionWait:
			return v, err
		case waits.TaskID == "" && cfg.Waiting != nil && left > 0:
			cfg.Waiting(v)
		case waits.TaskID == "" && left > 0:
			cfg.Logger.Info("waits for the go", "layer", "L7", "task", v.TaskID, "state", v.State, "hint", "quorate task approve "+v.TaskID)
		}
		if waits = v; left <= 0 {
			e := api.Errorf(409, 7, "awaiting_approval", api.RetryLater, "task %s waits: it is %s", v.TaskID, v.State)
			e.Task, e.State = v.TaskID, v.State
			if v.State != "awaiting_approval" {
				return v, e.WithHint("`quorate task why %s` says for what; run this again then", v.TaskID)
			}
			return v, e.WithHint("`quorate task approve %s`, then run this again", v.TaskID)
		}
	}
}

// askAgain is how long one declaration waits for the go.
const askAgain = 30 * time.Second

// unheard says that no decision came, for now.
func unheard(err error) bool {
	var e *api.Error
	return !errors.As(err, &e) || e.Retry != api.RetryNo && e.Layer != 7
}
