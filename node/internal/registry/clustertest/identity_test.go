//go:build integration

package clustertest_test

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// agentKey is an agent's signing key pair.
type agentKey struct {
	public  string
	private ed25519.PrivateKey
}

func newAgentKey(t *testing.T) agentKey {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return agentKey{hex.EncodeToString(public), private}
}

// sign returns a message in the format of published clients, and its signature.
func (k agentKey) sign(agent string, at time.Time, payload string) (json.RawMessage, string) {
	m := fmt.Sprintf(`{"agent_id": %q, "payload": %s, "timestamp": %d}`, agent, payload, at.Unix())
	return json.RawMessage(m), "ed25519:" + hex.EncodeToString(ed25519.Sign(k.private, []byte(m)))
}

// An agent is identified by its key, and rotates it with a signature. Signed messages expire after
// a minute. A revoked agent's tasks are reassigned immediately.
func TestAgentIdentityLifecycle(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		bot, _ := c.Nodes[1].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		first, second := newAgentKey(t), newAgentKey(t)
		if _, err := bot.RegisterIdentity(ctx, api.NewIdentity{AgentID: "w1", PublicKey: "ed25519:" + first.public}); err != nil {
			t.Fatal(err)
		}
		if _, err := bot.RegisterIdentity(ctx, api.NewIdentity{AgentID: "w1", PublicKey: second.public}); nodetest.Code(err) != "identity_conflict" {
			t.Errorf("another key: %v", err)
		}
		verify := func(k agentKey, at time.Time, payload string) string {
			t.Helper()
			m, sig := k.sign("w1", at, payload)
			v, err := bot.VerifySignature(ctx, api.SignedMessage{AgentID: "w1", Message: m, Signature: sig})
			if err != nil {
				t.Fatal(err)
			}
			if v.Valid != (v.Reason == "") {
				t.Errorf("%+v", v)
			}
			return v.Reason
		}
		now := time.Now()
		if why := verify(first, now, `{"n": 1}`); why != "" {
			t.Error(why)
		}
		if why := verify(first, now.Add(-2*time.Minute), `{}`); why != "message_expired" {
			t.Error(why)
		}
		if why := verify(second, now, `{}`); why != "signature_mismatch" {
			t.Error(why)
		}

		change := `{"new_public_key": "` + second.public + `", "type": "key_rotation"}`
		m, sig := second.sign("w1", now, change)
		if _, err := bot.RotateIdentity(ctx, "w1", api.KeyChange{NewPublicKey: second.public, SignedBy: sig, Message: m}); nodetest.Code(err) != "signature_required" {
			t.Errorf("by the new key: %v", err)
		}
		m, sig = first.sign("w1", now, change)
		x, err := bot.RotateIdentity(ctx, "w1", api.KeyChange{NewPublicKey: second.public, SignedBy: sig, Message: m})
		if err != nil || x.Status != "rotating" || x.PublicKey != second.public {
			t.Fatalf("%+v, %v", x, err)
		}
		if verify(first, now, `{}`)+verify(second, now, `{}`) != "" {
			t.Error("both keys must be valid during the rotation")
		}

		held := leaseNewTask(c, "w1")
		if _, err := bot.RevokeIdentity(ctx, "w1", api.IdentityChange{Reason: "lost"}); nodetest.Code(err) != "signature_required" {
			t.Errorf("unsigned: %v", err)
		}
		if x, err = c.Admin.RevokeIdentity(ctx, "w1", api.IdentityChange{Reason: "lost"}); err != nil || x.Status != "revoked" {
			t.Fatalf("%+v, %v", x, err)
		}
		c.Nodes[0].MustRegister("w2", "do:it")
		if l := c.Nodes[0].MustLease("w2"); l.TaskID != held {
			t.Errorf("%+v, want task %s", l, held)
		}
		if _, err := bot.Register(ctx, nodetest.Manifest("w1", 1, "do:it")); nodetest.Code(err) != "bad_state" {
			t.Errorf("registering a revoked agent: %v", err)
		}
		if why := verify(second, now, `{}`); why != "not_active" {
			t.Error(why)
		}
	})
}

// leaseNewTask registers an agent and leases a new task to it.
func leaseNewTask(c *nodetest.Cluster, agent string) string {
	c.Nodes[1].MustRegister(agent, "do:it")
	id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
	if l := c.Nodes[1].MustLease(agent); l.TaskID != id {
		c.T().Fatalf("%+v", l)
	}
	return id
}
