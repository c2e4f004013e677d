package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// termFlags are what submit and action run can ask beside the work itself.
type termFlags struct {
	Verify    string   `placeholder:"ACTION[:TARGET]|JSON" help:"The task that finds out whether the effect happened."`
	VerifyBy  string   `placeholder:"NAME" help:"The person who resolves an unknown outcome with task resolve; * for any approver."`
	Rollback  string   `placeholder:"ACTION[:TARGET]|JSON" help:"The task that undoes the effect."`
	OnFailure string   `enum:"nothing,task,session," default:"" help:"What to roll back when the last attempt failed: nothing (default), task or session."`
	Approvers int      `help:"How many people must approve first."`
	AllowedBy []string `help:"Who may approve; default anyone but the submitter and the agent."`
	Snapshot  string   `help:"The target's state before, JSON or @FILE: for the rollback."`
	Gate      string   `placeholder:"JSON" help:"What the result has to pass before it counts, JSON or @FILE: schema, expression, check."`

	AttemptTimeout time.Duration `help:"Time limit of one attempt, however often its lease is renewed; default none."`
}

// terms fills what the flags say in.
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
	hook["person"] = jsonOf(person)
	return json.Marshal(hook)
}

// hookFlag reads ACTION, ACTION:TARGET or the JSON of a hook.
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
	said, _ := json.Marshal(onFailure)
	if old, ok := hook["on_failure"]; ok && !text.Same(old, said) {
		return nil, fmt.Errorf("%s says %s on failure, --on-failure %s", name, old, said)
	}
	hook["on_failure"] = said
	return json.Marshal(hook)
}

func whoami() string {
	if a := os.Getenv("QUORATE_ACTOR"); a != "" {
		return a
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "unknown"
}

func hostname() string {
	if h, err := os.Hostname(); err == nil {
		return h
	}
	return "localhost"
}

// asking is who asks for something: an agent, if one is named or this is within
// its command, and otherwise the user.
func asking(agent string) string { return cmp.Or(agent, os.Getenv("QUORATE_AGENT_ID"), whoami()) }

// byFlag is who decides.
type byFlag struct {
	By string `env:"QUORATE_ACTOR" help:"Who decides; default the user's name, within an agent's command the agent's. Who asked for a task can't consent to it."`
}

func (f byFlag) name() string { return cmp.Or(f.By, asking("")) }

// keyFlag is an idempotency key. One that is given and empty comes from a
// variable that is not set: taken for none, it would have the effect each time.
type keyFlag string

// Decode implements kong.MapperValue.
func (k *keyFlag) Decode(ctx *kong.DecodeContext) error {
	if err := ctx.Scan.PopValueInto("key", (*string)(k)); err != nil {
		return err
	}
	if *k == "" {
		return errors.New("the idempotency key is empty: is the variable set that it comes from?")
	}
	return nil
}

type taskApproveCmd struct {
	oneTask `embed:""`
	byFlag  `embed:""`
	Reason  string `help:"Why."`
	Digest  string `help:"The request_digest that was looked at; default the task's as it is shown now."`
}

// Run approves a task: what is approved is what the digest stands for.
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
	Reason  string `help:"Why."`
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
	As       string `required:"" enum:"completed,not-done,rolled-back" help:"completed, not-done or rolled-back."`
	Evidence string `required:"" help:"What was looked at, and found."`
	Result   string `help:"JSON or @FILE: what the effect gave."`
	Epoch    uint64 `help:"The attempt that the evidence is about; refused if there is a later one. Default: the latest."`
}

// Run settles a task in doubt.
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
	Session  string `help:"All of a session, the last step first."`
	Fleet    string `help:"The session's tenant."`
	Skip     bool   `name:"skip-irreversible" help:"Leave steps of the session that have no rollback as they are."`
	Reason   string `help:"Why."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run has a task or a session rolled back.
func (c *taskRollbackCmd) Run(ctx context.Context, con console) error {
	if (c.ID == "") == (c.Session == "") {
		return usageError{errors.New("give a task ID or --session")}
	}
	o := oneTask{apiFlags: c.apiFlags, ID: c.ID, JSON: c.JSON}
	return o.show(con, func(cl *client.Client) (api.Task, error) {
		if c.Session != "" {
			return cl.RollbackSession(ctx, c.Session, api.SessionRollback{FleetID: c.Fleet, By: c.name(), Reason: c.Reason, SkipIrreversible: c.Skip})
		}
		return cl.Rollback(ctx, c.ID, c.name(), c.Reason)
	})
}
