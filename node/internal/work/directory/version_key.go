package directory

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/spec"
)

// versionKey is the cluster's random key for command digests. No API returns it. It is not derived
// from the cluster key, because a key rotation would then change the version of every agent.
type versionKey struct {
	Key string `json:"key"`
}

const versionKeyName = "current"

// keyVersion replaces a command digest in a manifest with an HMAC of it. Anyone may read a
// manifest, and could use the plain digest to test guesses at a secret in the command's arguments.
// The HMAC covers the agent's deployment or ID, so registering guesses under another one reveals nothing either.
func (n *Directory) keyVersion(ctx context.Context, m *api.Manifest) error {
	digest, ok := strings.CutPrefix(m.Version, api.CommandVersion)
	if !ok {
		return nil
	}
	if n.formats.Bootstrapping() {
		_ = n.RequireFormat(ctx, ledger.Format3, "agent versions") // checked below
	}
	if n.FormatOf(spec.ControlShard) < ledger.Format3 { // there is nowhere to store the key yet
		m.Version = ""
		return nil
	}
	key, err := n.loadVersionKey(ctx)
	if err != nil {
		return err
	}
	mac := hmac.New(sha256.New, []byte(key))
	_, _ = mac.Write([]byte(cmp.Or(m.Deployment, m.AgentID) + " " + digest)) // never fails
	m.Version = "command-" + hex.EncodeToString(mac.Sum(nil)[:16])
	return nil
}

// DeriveKey returns a secret key for another purpose, which outlasts key rotations and restores.
func (n *Directory) DeriveKey(ctx context.Context, purpose string) ([]byte, error) {
	key, err := n.loadVersionKey(ctx)
	if err != nil {
		return nil, err
	}
	derived := sha256.Sum256([]byte(purpose + "\x00" + key))
	return derived[:], nil
}

// loadVersionKey returns the key, and creates it on first use.
func (n *Directory) loadVersionKey(ctx context.Context) (string, error) {
	if x, err := n.versionKeys.Get(api.WithStale(ctx), "", versionKeyName); err == nil { // it never changes
		return x.Value.Key, nil
	}
	w := resource.Write[versionKey]{Name: versionKeyName, Expect: resource.Create, Value: versionKey{rand.Text()}}
	_, failed := n.versionKeys.Put(api.WithCaller(ctx, api.Caller{}), w) // another registration may win
	x, err := n.versionKeys.Get(ctx, "", versionKeyName)
	if err != nil && failed != nil {
		err = failed
	}
	return x.Value.Key, err
}
