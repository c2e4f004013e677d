package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// termFlags are the safety options shared by submit and action run.
type termFlags struct {
	Verify    string   `placeholder:"ACTION[:TARGET]|JSON" help:"Task that checks whether the effect happened."`
	VerifyBy  string   `placeholder:"NAME" help:"Person who resolves an unknown outcome with task resolve; * allows any approver."`
	Rollback  string   `placeholder:"ACTION[:TARGET]|JSON" help:"Task that undoes the effect."`
	OnFailure string   `enum:"nothing,task,session," default:"" help:"What to roll back if the last attempt fails: nothing (default), task or session."`
	Approvers int      `help:"Number of approvals required before the task runs."`
	AllowedBy []string `help:"People allowed to approve. Default: anyone except the submitter and the agent."`
	Snapshot  string   `help:"State of the target before the task, passed to the rollback: JSON or @FILE."`
	Gate      string   `placeholder:"JSON" help:"Quality gate for the result: JSON or @FILE with the fields schema, expression or check."`

	AttemptTimeout time.Duration `help:"Time limit for one attempt, regardless of lease renewals. Default: no limit."`
}

// terms copies the flags into s.
func (c *termFlags) terms(s *api.TaskSpec) (err error) {
	if s.Verify, err = hookFlag("--verify", c.Verify, ""); err != nil {
		return err
	}
	if s.Verify, err = withVerifier(s.Verify, c.VerifyBy); err != nil {
		return err
	}
	s.AttemptTimeoutSeconds = c.AttemptTimeout.Seconds()
	if s.Rollback, err = hookFlag("--rollback", c.Rollback, c.OnFailure); err != nil {
		return err
	}
	if c.Approvers != 0 || len(c.AllowedBy) > 0 {
		if s.Approval, err = json.Marshal(api.Approval{Approvers: c.Approvers, Allowed: c.AllowedBy}); err != nil {
			return err
		}
	}
	if s.Gate, err = readInput("--gate", c.Gate, strings.NewReader("")); err != nil {
		return err
	}
	s.Snapshot, err = readInput("--snapshot", c.Snapshot, strings.NewReader(""))
	return err
}

// withVerifier adds a person to a verify hook, which may be empty.
func withVerifier(verify json.RawMessage, person string) (json.RawMessage, error) {
	if person == "" {
		return verify, nil
	}
	hook := map[string]json.RawMessage{}
	_ = json.Unmarshal(verify, &hook) // empty, or checked by hookFlag
	if _, ok := hook["person"]; ok {
		return nil, fmt.Errorf("--verify already names a person; remove --verify-by %s", person)
	}
	hook["person"], _ = json.Marshal(person) // cannot fail
	return json.Marshal(hook)
}

// hookFlag parses a hook given as ACTION, ACTION:TARGET or a JSON object.
func hookFlag(name, v, onFailure string) (json.RawMessage, error) {
	v = strings.TrimSpace(v)
	if v == "" {
		return nil, nil
	}
	if !strings.ContainsAny(v[:1], "{[\"") {
		action, target, _ := strings.Cut(v, ":")
		return json.Marshal(api.Hook{Action: action, Target: target, OnFailure: onFailure})
	}
	if f := text.JSON([]byte(v)); f != nil {
		return nil, fmt.Errorf("%s is not JSON: %w", name, f)
	}
	var hook map[string]json.RawMessage
	if json.Unmarshal([]byte(v), &hook) != nil {
		return nil, fmt.Errorf(`%s is %s: want ACTION, ACTION:TARGET or an object such as {"action":"check"}`, name, text.Excerpt([]byte(v)))
	}
	if onFailure == "" {
		return json.RawMessage(v), nil
	}
	encoded, _ := json.Marshal(onFailure)
	if old, ok := hook["on_failure"]; ok && !text.Same(old, encoded) {
		return nil, fmt.Errorf("%s sets on_failure to %s, which conflicts with --on-failure %s", name, old, encoded)
	}
	hook["on_failure"] = encoded
	return json.Marshal(hook)
}

// callerName returns the caller's name: the given agent, else the agent running this command, else the
// user.
func callerName(agent string) string {
	return cmp.Or(agent, os.Getenv("QUORATE_AGENT_ID"), logins.User())
}

// byFlag names the person who makes a decision.
type byFlag struct {
	By string `env:"QUORATE_ACTOR" help:"Name to record for the decision. Default: the current agent or user. A submitter cannot approve their own task."`
}

func (f byFlag) name() string { return cmp.Or(f.By, callerName("")) }

// keyFlag is an idempotency key. An empty key is rejected: it usually comes from an unset shell
// variable, and treating it as absent would repeat the effect on every run.
type keyFlag string

// Decode implements kong.MapperValue.
func (k *keyFlag) Decode(ctx *kong.DecodeContext) error {
	if err := ctx.Scan.PopValueInto("key", (*string)(k)); err != nil {
		return err
	}
	if *k == "" {
		return errors.New("the idempotency key is empty; check for an unset shell variable")
	}
	return nil
}

type taskApproveCmd struct {
	oneTask `embed:""`
	byFlag  `embed:""`
	Reason  string `help:"Reason to record in the audit log."`
	Digest  string `help:"The request_digest that you reviewed. Default: the task's current digest."`
}

// Run approves the request identified by the digest.
func (c *taskApproveCmd) Run(ctx context.Context, con console) error {
	return c.show(con, func(cl *client.Client) (api.Task, error) {
		if c.Digest == "" {
			t, err := cl.Task(ctx, c.ID, 0)
			if err != nil {
				return t, err
			}
			c.Digest = t.RequestDigest
		}
		return cl.Approve(ctx, c.ID, api.Judgement{By: c.name(), Reason: c.Reason, Digest: c.Digest})
	})
}

type taskRejectCmd struct {
	oneTask `embed:""`
	byFlag  `embed:""`
	Reason  string `help:"Reason to record in the audit log."`
}

// Run rejects a task.
func (c *taskRejectCmd) Run(ctx context.Context, con console) error {
	return c.show(con, func(cl *client.Client) (api.Task, error) {
		return cl.Reject(ctx, c.ID, api.Judgement{By: c.name(), Reason: c.Reason})
	})
}

type taskResolveCmd struct {
	oneTask  `embed:""`
	byFlag   `embed:""`
	As       string `required:"" enum:"completed,not-done,rolled-back" help:"Outcome: completed, not-done or rolled-back."`
	Evidence string `required:"" help:"What you checked and what you found."`
	Result   string `help:"Result of the effect: JSON or @FILE."`
	Epoch    uint64 `help:"Epoch of the attempt that the evidence covers. The command fails if a later attempt exists. Default: the latest."`
}

// Run resolves a task whose outcome is unknown.
func (c *taskResolveCmd) Run(ctx context.Context, con console) error {
	result, err := readInput("--result", c.Result, con.in)
	if err != nil {
		return usageError{err}
	}
	return c.show(con, func(cl *client.Client) (api.Task, error) {
		return cl.Resolve(ctx, c.ID, api.Resolution{As: c.As, Evidence: c.Evidence, By: c.name(), Result: result, Epoch: c.Epoch})
	})
}

type taskRollbackCmd struct {
	apiFlags `embed:""`
	byFlag   `embed:""`
	ID       string `arg:"" optional:"" help:"Task ID."`
	Session  string `help:"Roll back every task of this session, newest first."`
	Fleet    string `help:"Fleet of the session."`
	Skip     bool   `name:"skip-irreversible" help:"Skip session steps that have no rollback."`
	Reason   string `help:"Reason to record in the audit log."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run rolls back a task or a session.
func (c *taskRollbackCmd) Run(ctx context.Context, con console) error {
	if (c.ID == "") == (c.Session == "") {
		return usageError{errors.New("specify either a task ID or --session")}
	}
	o := oneTask{apiFlags: c.apiFlags, ID: c.ID, JSON: c.JSON}
	return o.show(con, func(cl *client.Client) (api.Task, error) {
		if c.Session != "" {
			return cl.RollbackSession(ctx, c.Session, api.SessionRollback{FleetID: c.Fleet, By: c.name(), Reason: c.Reason, SkipIrreversible: c.Skip})
		}
		return cl.Rollback(ctx, c.ID, c.name(), c.Reason)
	})
}
