package execagent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// ActionConfig configures Perform, which runs a command as one action.
type ActionConfig struct {
	// Declare is the client that declares the intent; its Patience limits the wait for another
	// holder. Settle is the client that reports the outcome, retrying until it is acknowledged.
	Declare, Settle *client.Client
	Action          api.ActionRequest // Perform sets InstanceID
	Command         []string
	Stdin           []byte                  // the command's input; nil: the lease as JSON
	Wait            time.Duration           // how long to wait for permission; 0: do not wait; negative: no limit
	Waiting         func(api.ActionVerdict) // called once if the action has to wait; default: log a message
	Grace           time.Duration           // between SIGTERM and SIGKILL; default 5 s
	Logger          *slog.Logger
	HideLog         bool // see Config
	ExitCodes       ExitCodes
}

// Perform runs a command as an action. It declares the intent, runs the command if the decision is
// "go", renews the lease meanwhile, and reports the outcome. The intent includes the command line
// and the digest of Stdin ([api.Performance]), so only the approved command can run.
//
// Exit code 0 means that the effect happened; output above MaxResultBytes is replaced by a
// placeholder. Any other exit code means that it did not, unless the action's verifier finds
// otherwise. If the command is killed, the outcome is unknown. If no node acknowledges a renewal,
// the command is killed before the lease expires, because another agent may then get the task.
//
// The returned verdict is the cluster's final decision. It is "done" if the effect happened, in
// this run or an earlier one.
func Perform(ctx context.Context, cfg ActionConfig) (api.ActionVerdict, error) {
	if err := checkPlatform(); err != nil {
		return api.ActionVerdict{}, err
	}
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
	defer a.uploads.Wait()
	lease := api.Lease{TaskID: v.TaskID, Epoch: v.Epoch, FleetID: cfg.Action.FleetID, Action: cfg.Action.Action, Target: cfg.Action.Target,
		Input: cfg.Action.Input, Context: cfg.Action.Context, Guarantee: v.Guarantee, Attempt: 1, LeaseSeconds: v.LeaseSeconds,
		IdempotencyKey: v.IdempotencyKey, SessionID: cfg.Action.SessionID, Affinity: cfg.Action.Affinity, AttemptTimeoutSeconds: v.AttemptTimeoutSeconds}
	lease.Customer = cmp.Or(cfg.Action.Customer, os.Getenv("QUORATE_CUSTOMER")) // an action inherits that of the command's task
	if lease.Guarantee == "" {                                                  // older nodes do not return it
		lease.Guarantee = cfg.Action.Guarantee
	}
	s, state, err := cfg.Settle.RunAttempt(ctx, client.Attempt{AgentID: cfg.Action.AgentID, Lease: lease, Grace: cfg.Grace,
		Perform: func(ctx context.Context) api.Settlement { return a.command(ctx, lease) }})
	switch {
	case s.Verdict == "":
		return v, fmt.Errorf("the command was not run: %w", err)
	case err != nil && s.NotDone:
		return v, err
	case err != nil: // the command ran, so a rejected report must not be mistaken for "did not happen"
		s.Verdict, s.Error = api.VerdictUnknown, fmt.Sprintf("%s; the cluster rejected the report: %v", cmp.Or(s.Error, "exit status 0"), err)
	}
	v.State, v.Result = state, s.Result
	if s.Verdict == api.VerdictComplete && slices.Contains(notAccepted, state) {
		if t, err := cfg.Declare.Task(ctx, v.TaskID, 0); err == nil { // on error, omit the reason
			s.Error = t.LastError
		}
	}
	return conclude(v, s, api.ExactlyOnce(lease.Guarantee))
}

// notAccepted lists the states of a task whose result has not passed its gate.
var notAccepted = []string{"unknown", "submitted", "awaiting_approval", "ready", "failed"}

// conclude returns the outcome of an action from its settlement and from v.State, the
// state that the cluster gave the task in response.
func conclude(v api.ActionVerdict, s api.Settlement, once bool) (api.ActionVerdict, error) {
	doubt := s.Verdict != api.VerdictFail && !s.NotDone
	switch {
	case s.Verdict == api.VerdictComplete && slices.Contains(notAccepted, v.State):
		v.Decision = api.DecisionUnknown
		why := " or is still checking it"
		if s.Error != "" {
			why = ": " + s.Error
		}
		return v, api.Errorf(409, 7, "unknown_verify_first", api.RetryNo, "the command succeeded, but task %s is %s: its quality gate rejected the result%s", v.TaskID, v.State, why).
			WithHint("run `quorate task why %s`", v.TaskID)
	case s.Verdict == api.VerdictComplete:
		v.Decision, v.State = api.DecisionDone, "completed"
		return v, nil
	case v.State == "unknown" || doubt && once:
		v.Decision = api.DecisionUnknown
		return v, api.Errorf(409, 7, "unknown_verify_first", api.RetryNo, "task %s may have happened: %s", v.TaskID, s.Error).
			WithHint("wait for its verify or rollback task, or run `quorate task resolve %s`; then run this command again. "+
				"If an exit code proves that nothing happened, list it in --not-done-exit, which reports not_done", v.TaskID)
	case once && v.State == "rolling_back" && !s.NotDone:
		return v, api.Errorf(409, 7, "action_failed", api.RetryNo,
			"task %s may have happened, so it is being rolled back: %s (to report not_done, list the exit code in --not-done-exit)", v.TaskID, s.Error)
	case doubt:
		v.Decision = api.DecisionUnknown
		return v, api.Errorf(409, 7, "action_killed", api.RetryNo, "task %s may have happened: %s", v.TaskID, s.Error).
			WithHint("running this command again may repeat the effect; only exactly_once verifies first")
	}
	return v, api.Errorf(409, 7, "action_failed", api.RetryNo, "task %s did not happen: %s", v.TaskID, s.Error)
}

// declare declares the intent and waits up to cfg.Wait for a decision.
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
	var waits api.ActionVerdict // the latest "wait" verdict
	for {
		left := time.Until(until)
		if cfg.Wait < 0 {
			left = declareWait
		}
		if waits.TaskID != "" { // the first request does not block, so that the user learns of the wait
			intent.WaitSeconds = max(min(left, declareWait), 0).Seconds()
		}
		v, err := cfg.Declare.Declare(ctx, intent)
		switch {
		case err != nil && waits.TaskID != "" && ctx.Err() == nil && left > 0 && transient(err):
			cfg.Logger.Warn("no response from the cluster while the action is waiting", "layer", "L2", "task", waits.TaskID, "error", err)
			continue
		case err != nil || v.Decision != api.DecisionWait:
			return v, err
		case waits.TaskID == "" && cfg.Waiting != nil && left > 0:
			cfg.Waiting(v)
		case waits.TaskID == "" && left > 0:
			cfg.Logger.Info("waiting for permission to run", "layer", "L7", "task", v.TaskID, "state", v.State, "hint", "quorate task approve "+v.TaskID)
		}
		if waits = v; left <= 0 {
			e := api.Errorf(409, 7, "awaiting_approval", api.RetryLater, "task %s is waiting in state %s", v.TaskID, v.State)
			e.Task, e.State = v.TaskID, v.State
			if v.State != "awaiting_approval" {
				return v, e.WithHint("`quorate task why %s` shows the reason; run this command again later", v.TaskID)
			}
			return v, e.WithHint("run `quorate task approve %s`, then run this command again", v.TaskID)
		}
	}
}

// declareWait is how long one Declare request waits for a decision.
const declareWait = 30 * time.Second

// transient reports whether err is a transient failure rather than a decision.
func transient(err error) bool {
	var e *api.Error
	return !errors.As(err, &e) || e.Retry != api.RetryNo && e.Layer != 7
}
