//go:build integration

package clustertest_test

import (
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// Each case changes a key while a follower is down, and uses the follower before it has caught up.
func TestLaggingFollowerUsesCurrentKeys(t *testing.T) {
	for _, operation := range []string{"verify", "rotate", "revoke"} {
		t.Run(operation, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				useOldKey(t, c, operation)
			})
		})
	}
}

func useOldKey(t *testing.T, c *nodetest.Cluster, operation string) {
	ctx := t.Context()
	must := func(_ api.Identity, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first, old, _ := ed25519.GenerateKey(nil)
	second, _, _ := ed25519.GenerateKey(nil)
	third, _, _ := ed25519.GenerateKey(nil)
	sign := func(payload string) ([]byte, string) {
		m := fmt.Appendf(nil, `{"agent_id":"a","payload":%s,"timestamp":%d}`, payload, time.Now().Unix())
		return m, hex.EncodeToString(ed25519.Sign(old, m))
	}
	leader, follower := c.Leader(0), c.Follower(0)
	must(leader.RegisterIdentity(ctx, api.NewIdentity{AgentID: "a", PublicKey: hex.EncodeToString(first)}))
	c.Advance(5 * time.Second) // the follower checkpoints the key
	follower.Stop()
	if operation == "verify" {
		must(leader.RevokeIdentity(ctx, "a", api.IdentityChange{}))
	} else {
		must(leader.RotateIdentity(ctx, "a", api.KeyChange{NewPublicKey: hex.EncodeToString(second)}))
	}
	follower.Restart()
	anonymous := api.WithCaller(ctx, api.Caller{Name: "x", Known: api.KnownClaim})
	var err error
	switch operation {
	case "verify":
		m, signature := sign(`{}`)
		if v, err := follower.VerifySignature(ctx, api.SignedMessage{AgentID: "a", Message: m, Signature: signature}); err != nil || v.Reason != "not_active" {
			t.Errorf("%+v, %v", v, err)
		}
		return
	case "rotate":
		m, signature := sign(fmt.Sprintf(`{"new_public_key":"%x","type":"key_rotation"}`, []byte(third)))
		_, err = follower.RotateIdentity(anonymous, "a", api.KeyChange{NewPublicKey: hex.EncodeToString(third), Message: m, SignedBy: signature})
	case "revoke":
		_, signature := sign(`{"reason":"","type":"revocation"}`)
		_, err = follower.RevokeIdentity(anonymous, "a", api.IdentityChange{SignedBy: signature})
	}
	if nodetest.Code(err) != problem.NotSigned("").Code {
		t.Errorf("a signature by the replaced key: %v", err)
	}
}
