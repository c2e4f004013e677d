//go:build integration

package clustertest_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The ledger records the token's name, whatever a request claims. A submitter cannot approve their
// own task with another token.
func TestTokenNamesTheCaller(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		ann, _ := c.Nodes[1].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter}})
		annToo, _ := c.Nodes[2].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleApprover}})
		bob, _ := c.Nodes[2].ClientAs(api.NewToken{Name: "bob", Roles: []string{api.RoleApprover}})
		v, err := ann.Submit(ctx, api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "exactly_once", Verify: []byte(`{"action":"check","target":"web"}`)})
		if err != nil {
			t.Fatal(err)
		}
		for what, x := range map[string]struct {
			by   *client.Client
			want string
		}{"without the role": {ann, "role_missing"}, "by another token of hers": {annToo, "self_approval"}} {
			if _, err := x.by.Approve(ctx, v.TaskID, api.Judgement{By: "carl"}); nodetest.Code(err) != x.want {
				t.Errorf("approved %s: %v, want %s", what, err, x.want)
			}
		}
		task, err := bob.Approve(ctx, v.TaskID, api.Judgement{By: "carl"})
		if err != nil || task.SubmittedBy != "ann" || len(task.ApprovedBy) != 1 || task.ApprovedBy[0].By != "bob" {
			t.Errorf("%+v, %v", task, err)
		}
	})
}

// Revoking a token closes its sessions on every node.
func TestRevokedTokenEndsAtOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		worker, token := c.Nodes[1].ClientAs(api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"builder-*"}})
		if _, err := worker.Register(ctx, nodetest.Manifest("tester-1", 1, "do:it")); nodetest.Code(err) != "agent_not_yours" {
			t.Errorf("another agent: %v", err)
		}
		ended := make(chan error, 1)
		go func() {
			ended <- worker.WorkWith(ctx, client.WorkConfig{Manifest: nodetest.Manifest("builder-1", 1, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
		}()
		v, err := c.Admin.Submit(ctx, api.TaskSpec{Action: "do", Target: "it"})
		if err != nil {
			t.Fatal(err)
		}
		if task, err := c.Admin.Wait(ctx, v.TaskID); err != nil || task.State != "completed" {
			t.Fatal(task.State, err)
		}
		list, err := c.Admin.Tokens(ctx)
		list.Tokens = slices.DeleteFunc(list.Tokens, func(x api.Token) bool { return x.Name == "admin" })
		if err != nil || len(list.Tokens) != 1 || list.Tokens[0].LastUsed == nil || list.Tokens[0].Token != "" {
			t.Errorf("%+v, %v", list, err)
		}
		if err := c.Admin.RevokeToken(ctx, token.ID); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-ended:
			if nodetest.Code(err) != "token_refused" {
				t.Error(err)
			}
		case <-time.After(3 * time.Minute):
			t.Error("the worker did not stop")
		}
		if err := c.Admin.RevokeToken(ctx, token.ID); nodetest.Code(err) != "token_not_found" {
			t.Error(err)
		}
	})
}

// A request that revokes its own token, as an enrolling node's does, is canceled while the
// revocation commits. It must still report success.
func TestRevocationOutlivesItsRequest(t *testing.T) {
	const latency = 20 * time.Millisecond
	nodetest.Run(t, nodetest.Options{Secure: true, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Leader(0)
		_, token := leader.ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(3*latency, cancel) // the read barrier takes one round trip, and the commit another
		if err := leader.RevokeToken(ctx, token.ID, "ann"); err != nil || ctx.Err() == nil {
			t.Errorf("the revocation returned %v; its context ended with %v", err, ctx.Err())
		}
	})
}
