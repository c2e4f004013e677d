package health

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// The doctor warns for the last quarter of a token's life, but at most maxTokenWarning, and as long after its expiry.
const maxTokenWarning = 7 * 24 * time.Hour

// expiringTokens returns the tokens of workers and submitters that are near their expiry and have no successor.
// A successor has the same name and access, and expires later.
func expiringTokens(all []control.Token, now int64) (list []control.Token) {
	latest := map[string]*control.Token{}
	for i := range all {
		t := &all[i]
		flags := tokenFlags(t)
		if old := latest[flags]; old == nil || old.EndMillis != 0 && (t.EndMillis == 0 || t.EndMillis > old.EndMillis) {
			latest[flags] = t
		}
	}
	for _, flags := range slices.Sorted(maps.Keys(latest)) {
		t := latest[flags]
		window := min((t.EndMillis-t.Millis)/4, maxTokenWarning.Milliseconds())
		unattended := slices.Contains(t.Roles, api.RoleAgent) || slices.Contains(t.Roles, api.RoleSubmitter)
		if unattended && max(t.EndMillis-now, now-t.EndMillis) <= window {
			list = append(list, *t)
		}
	}
	return list
}

// tokenFlags returns the flags that create a token with the same name and access.
func tokenFlags(t *control.Token) string {
	join := func(list []string) string { return strings.Join(slices.Sorted(slices.Values(list)), ",") }
	return advice.Flag("name", t.Name) + advice.Flag("role", join(t.Roles)) + advice.Flag("fleet", t.Fleet) + advice.Flag("agent", join(t.Agents))
}

// checkTokens warns before a program loses its access.
func (n *Health) checkTokens(add route.AddCheck) {
	var all []control.Token
	n.Control.View(func(c *control.Control) { all = c.Tokens() })
	for _, t := range expiringTokens(all, n.LedgerMillis()) {
		ttl := (time.Duration(t.EndMillis-t.Millis) * time.Millisecond).Round(time.Second)
		add.In(t.Fleet)(route.LayerGovernance, "token expiry", route.CheckWarn, "give its holder a new one: quorate token create"+tokenFlags(&t)+" --ttl "+ttl.String(),
			"the token of %s is valid only until %s", t.Name, spec.TimeOf(t.EndMillis).Format(time.RFC3339))
	}
}
