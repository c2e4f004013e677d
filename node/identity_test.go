package node

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// keyed is an agent's signing key pair.
type keyed struct {
	public  string
	private ed25519.PrivateKey
}

func newKeyed(t *testing.T) keyed {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return keyed{hex.EncodeToString(public), private}
}

// signs returns a message in the format of published clients, and its signature.
func (k keyed) signs(agent string, at time.Time, payload string) (json.RawMessage, string) {
	m := fmt.Sprintf(`{"agent_id": %q, "payload": %s, "timestamp": %d}`, agent, payload, at.Unix())
	return json.RawMessage(m), "ed25519:" + hex.EncodeToString(ed25519.Sign(k.private, []byte(m)))
}

// An agent is identified by its key, and rotates it with a signature. Signed messages expire after
// a minute. A revoked agent's tasks are reassigned immediately.
func TestAgentIdentityLifecycle(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 3)
	ctx := t.Context()
	bot, _ := c.as(1, api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
	first, second := newKeyed(t), newKeyed(t)
	if _, err := bot.RegisterIdentity(ctx, api.NewIdentity{AgentID: "w1", PublicKey: "ed25519:" + first.public}); err != nil {
		t.Fatal(err)
	}
	if _, err := bot.RegisterIdentity(ctx, api.NewIdentity{AgentID: "w1", PublicKey: second.public}); refusedAs(err) != "identity_conflict" {
		t.Errorf("another key: %v", err)
	}
	verify := func(k keyed, at time.Time, payload string) string {
		t.Helper()
		m, sig := k.signs("w1", at, payload)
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
	m, sig := second.signs("w1", now, change)
	if _, err := bot.RotateIdentity(ctx, "w1", api.KeyChange{NewPublicKey: second.public, SignedBy: sig, Message: m}); refusedAs(err) != "signature_required" {
		t.Errorf("by the new key: %v", err)
	}
	m, sig = first.signs("w1", now, change)
	x, err := bot.RotateIdentity(ctx, "w1", api.KeyChange{NewPublicKey: second.public, SignedBy: sig, Message: m})
	if err != nil || x.Status != "rotating" || x.PublicKey != second.public {
		t.Fatalf("%+v, %v", x, err)
	}
	if verify(first, now, `{}`)+verify(second, now, `{}`) != "" {
		t.Error("for a day both keys are good")
	}

	held := c.holds("w1")
	if _, err := bot.RevokeIdentity(ctx, "w1", api.IdentityChange{Reason: "lost"}); refusedAs(err) != "signature_required" {
		t.Errorf("unsigned: %v", err)
	}
	if x, err = c.admin.RevokeIdentity(ctx, "w1", api.IdentityChange{Reason: "lost"}); err != nil || x.Status != "revoked" {
		t.Fatalf("%+v, %v", x, err)
	}
	c.register(c.nodes[0], "w2", "do:it")
	if l := c.lease(c.nodes[0], "w2", 20); l.TaskID != held {
		t.Errorf("%+v, want task %s", l, held)
	}
	if _, err := bot.Register(ctx, manifest("w1", 1, "do:it")); refusedAs(err) != "bad_state" {
		t.Errorf("a revoked agent is back: %v", err)
	}
	if why := verify(second, now, `{}`); why != "not_active" {
		t.Error(why)
	}
}

// holds registers an agent and leases a new task to it.
func (c *guarded) holds(agent string) string {
	c.register(c.nodes[1], agent, "do:it")
	id := c.submit(c.nodes[0], api.TaskSpec{Action: "do", Target: "it"})
	if l := c.lease(c.nodes[1], agent, 20); l.TaskID != id {
		c.t.Fatalf("%+v", l)
	}
	return id
}
