package webhook

import (
	"encoding/hex"
	"encoding/json"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// pushCreator identifies the API token that created a push subscription.
type pushCreator struct {
	// TokenID is empty if the caller had no token, or if an earlier release stored the subscription.
	TokenID string `json:"token_id,omitempty"`
	Shared  bool   `json:"shared,omitempty"` // an agent token without a fleet
}

func creatorOf(x *ledger.Outlet) (p pushCreator) {
	_ = json.Unmarshal(x.About, &p) // encoded by SetPush
	return p
}

// is reports whether the caller created a subscription whose recorded author is by.
func (p pushCreator) is(c *api.Caller, by string) bool {
	if p.TokenID != "" {
		return p.TokenID == c.Token
	}
	return c.Name == by
}

// authorized reports whether the token that created a subscription can still read its task.
func (n *Service) authorized(c *ledger.Control, x *ledger.Outlet) bool {
	p := creatorOf(x)
	if p.TokenID == "" {
		return true
	}
	prefix, err := hex.DecodeString(p.TokenID)
	t, exists := c.TokenWithPrefix(prefix)
	return err == nil && exists && (t.EndMillis == 0 || n.LedgerMillis() < t.EndMillis) && !(p.Shared && n.fleets.IsClosed(x.Fleet))
}

// stillAuthorized is like authorized, but locks the local replica itself.
func (n *Service) stillAuthorized(x *ledger.Outlet) (ok bool) {
	n.Control.View(func(c *ledger.Control) { ok = n.authorized(c, x) })
	return ok
}
