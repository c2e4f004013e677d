package authn

import (
	"crypto/sha256"
	"errors"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/internal/spec"
)

// firstTokenName is the holder of the first token in the audit log.
const firstTokenName = "first-admin"

// NewToken generates a token that no cluster knows yet.
func NewToken() string { return newToken() }

// ReadToken parses a file that contains one token. The error does not quote the input.
func ReadToken(file []byte) (string, error) {
	b, err := textfile.Read(file)
	if text := strings.TrimSpace(string(b)); err == nil && wellFormed(text) {
		return text, nil
	}
	return "", errors.New("the text is truncated, altered or not a Quorate token; generate one with `quorate keygen --first-token`")
}

// FirstTokenPending reports whether this node has a first token on which the cluster is about to decide.
func (n *Service) FirstTokenPending() (pending bool) {
	if n.firstToken != "" {
		n.Control.View(func(c *control.Control) { pending = c.Format() >= ledger.Format3 && !c.FirstTokenDecided() })
	}
	return pending
}

// offerFirstToken proposes firstToken until the cluster has decided, and logs if it has no effect.
func (n *Service) offerFirstToken() {
	put := &control.FirstTokenPut{Hash: sha256.Sum256([]byte(n.firstToken)), Name: firstTokenName, Role: api.RoleAdmin, By: n.ID.NodeID}
	for n.Ctx.Err() == nil {
		if n.RequireFormat(n.Ctx, ledger.Format3, "the first token") != nil {
			continue // it has waited
		}
		if n.Do(n.Ctx, spec.ControlShard, []ledger.Command{put})[0].Err != nil || n.AwaitControl(n.Ctx) != nil {
			n.Pause(n.Ctx, nil)
			continue
		}
		valid := false
		n.Control.View(func(c *control.Control) { _, valid = c.TokenWithPrefix(put.Hash[:]) })
		if !valid {
			n.Cfg.Logger.Info("--first-token has no effect: it was revoked, or the cluster had another token first; use quorate token create", "layer", "L2")
		}
		return
	}
}
