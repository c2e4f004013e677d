package main

import (
	"context"
	"encoding/json"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

func init() { commands["crew-ask"] = crewAsk }

// crewAsk implements "crew-ask BACKLOG TITLE": like a runner, it leases the backlog's next task, which must
// have the title, and suspends it with a question.
func crewAsk(ts *testscript.TestScript, _ bool, args []string) {
	ctx := context.Background()
	c, err := client.New(client.Config{URLs: []string{ts.Getenv("QUORATE_API")}})
	ts.Check(err)
	defer c.Close()
	must := func(_ any, err error) { ts.Check(err) }
	must(c.Register(ctx, api.Manifest{AgentID: "runner", Capabilities: []api.Capability{{Action: backlog.Action, Target: args[0]}}}))
	leases, err := c.Lease(ctx, api.LeaseRequest{AgentID: "runner", WaitSeconds: 60})
	if ts.Check(err); len(leases.Tasks) != 1 || leases.Tasks[0].Description != args[1] {
		ts.Fatalf("leased %+v, want %s", leases, args[1])
	}
	l := leases.Tasks[0]
	state, err := json.Marshal(backlog.State{Phase: backlog.PhaseAsk, Question: "Which currency?", QuestionStep: "ask/1", Cost: backlog.Cost{USD: 0.25}})
	ts.Check(err)
	must(c.SaveCheckpoint(ctx, l.TaskID, api.SaveRequest{AgentID: "runner", Epoch: l.Epoch, State: state}))
	must(c.SaveSteps(ctx, l.TaskID, api.StepsRequest{AgentID: "runner", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "ask/1", Question: &api.Question{Text: "Which currency?"}}}}))
	must(c.Suspend(ctx, l.TaskID, api.SuspendRequest{AgentID: "runner", Epoch: l.Epoch, Names: []string{"ask/1"}}))
}
