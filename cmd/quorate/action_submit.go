package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/configfile"
)

type actionSubmitCmd struct {
	callerFlags `embed:""`
	File        string `arg:"" help:"Action document in YAML or JSON, or - for standard input."`
	Wait        bool   `env:"-" help:"Wait for the action to finish, and exit with 1 unless it completed."`
}

func (*actionSubmitCmd) Help() string {
	return `The document follows section 6 of the Agent Transaction Protocol. It becomes a task for action.verb and action.target, with action.parameters as the input. The output is JSON. Submit the document again to see its current result.

  - idempotency_key: Defaults to action_id. A repeat returns the first action, even with a new action_id, session_id or audit_trail_id.
  - agent_id: The preferred agent. Any capable agent may take the task.
  - human_approver, compliance.sign_off_by: The task waits until these people approve it. Naming them grants nothing.
  - guarantee_level atp-3, compliance.sign_off_required: The task waits for an approval.
  - rollback.target: Defaults to the action's target.
  - result, created_at: Ignored.

Rules and the agent find the other fields in the task's context. A name that is one typo away from a known field is refused.`
}

func (c *actionSubmitCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	document, err := readText(con.in, c.File)
	if err == nil && !json.Valid(document) {
		document, err = configfile.YAMLToJSON(document)
	}
	if err != nil {
		return usageError{err}
	}
	id, err := cl.SubmitActionDocument(ctx, document)
	if err != nil {
		return err
	}
	var failure error
	if c.Wait {
		done := explainTaskWait(ctx, cl, id)
		t, err := cl.Wait(ctx, id)
		done()
		if err != nil {
			return err
		}
		if t.State != "completed" {
			failure = fmt.Errorf("task %s is %s; see `quorate task why %[1]s`", id, t.State)
		}
	}
	result, err := cl.ActionResult(ctx, id)
	if err := asJSON(con, result, err); err != nil {
		return err
	}
	return failure
}
