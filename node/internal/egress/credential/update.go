package credential

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// inherit copies the stored settings that an update omits, so that replacing a secret lifts no
// restriction. An empty list that is not nil clears its setting.
func inherit(in *api.NewCredential, old api.Credential) {
	in.Origin, in.Header = cmp.Or(in.Origin, old.Origin), cmp.Or(in.Header, old.Header)
	in.FleetID, in.While = cmp.Or(in.FleetID, old.FleetID), cmp.Or(in.While, old.While)
	if strings.EqualFold(strings.TrimSuffix(in.Origin, "/"), old.Origin) { // a CA is trusted for one origin only
		in.CA = cmp.Or(in.CA, old.CA)
	}
	if in.Allow == nil {
		in.Allow = old.Allow
	}
	if in.Agents == nil {
		in.Agents = old.Agents
	}
	if in.Prices == nil {
		in.Prices = old.Prices
	}
}
