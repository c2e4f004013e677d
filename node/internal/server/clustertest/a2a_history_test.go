//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestA2AHistoryLastsAsLongAsItsTask(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Secure: true, Config: func(cfg *node.Config) { cfg.TaskRetention = time.Minute }}
	withA2AOn(t, o, func(t *testing.T, f *a2aFixture) {
		ctx := t.Context()
		f.submitReview("m")
		l := f.lease()
		f.c.ExpectCode("", nodetest.Err(f.n.SaveSteps(ctx, l.TaskID, api.StepsRequest{AgentID: "bot", Epoch: l.Epoch,
			Steps: []api.StepRequest{{Name: "q", Question: &api.Question{Text: "Ship?"}}}})))
		f.c.ExpectCode("", nodetest.Err(f.n.Suspend(ctx, l.TaskID, api.SuspendRequest{AgentID: "bot", Epoch: l.Epoch, Names: []string{"q"}})))
		f.call("SendMessage", `{"message":{"messageId":"r","taskId":"`+l.TaskID+`","role":1,"parts":[{"text":"yes"}]},"configuration":{"returnImmediately":true}}`)
		afterSweep := func() api.MessageList {
			f.c.Advance(12 * time.Minute)
			list, err := f.c.Admin.Messages(ctx, api.MessageFilter{Recipient: "a2a-history-" + l.TaskID, FleetID: "default"})
			f.c.ExpectCode("", err)
			return list
		}
		if got := afterSweep().Messages; len(got) != 1 || got[0].TTLSeconds != 30*24*3600 {
			t.Errorf("an open task has %+v, want one reply for 30 days", got)
		}
		f.c.ExpectCode("", nodetest.Err(f.c.Admin.Cancel(ctx, l.TaskID, "")))
		if got := afterSweep().Messages; len(got) != 0 {
			t.Errorf("a deleted task has %d replies, want none", len(got))
		}
	})
}
