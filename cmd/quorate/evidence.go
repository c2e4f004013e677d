package main

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type agentEvidenceCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *agentEvidenceCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	all, err := cl.AgentEvidence(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, all, err)
	}
	if len(all.Evidence) == 0 {
		return say(con.out, "agent %s has no results yet\n", c.ID)
	}
	printList(con.out, "CAPABILITY VERSION GOOD BAD SUCCESS LAST NOTE", all.Evidence, func(e api.Evidence) []string {
		success, note := "-", ""
		if e.Good+e.Bad > 0 {
			success = fmt.Sprintf("%.2f", e.Good/(e.Good+e.Bad))
		}
		switch {
		case e.Version != all.Version || all.Version == "":
			note = "earlier version"
		case e.Degraded:
			note = "degraded"
		}
		return []string{e.Capability, dash(e.Version), fmt.Sprintf("%.1f", e.Good), fmt.Sprintf("%.1f", e.Bad), success, ago(e.LastAt), dash(note)}
	})
	return nil
}

type taskJudgeCmd struct {
	oneTask `embed:""`
	Verdict string `arg:"" enum:"correct,wrong" help:"correct or wrong. A wrong result counts as a failure of the agent; the task stays completed."`
	Reason  string `help:"Why the result is correct or wrong."`
}

func (c *taskJudgeCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	t, err := cl.JudgeTask(ctx, c.ID, api.TaskVerdict{Correct: c.Verdict == "correct", Reason: c.Reason})
	return showTask(con, t, err, c.JSON)
}

// verdictRows returns the row that shows a task's verdict, if it has one.
func verdictRows(v *api.TaskVerdict) [][]string {
	switch {
	case v == nil:
		return nil
	case v.Correct:
		return [][]string{{"verdict", "correct"}}
	}
	return [][]string{{"verdict", "wrong"}}
}
