package eligibility

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/sched"
)

// A link's carriers do no work of their own. Only that link receives them, whatever the wildcards of other agents, and a
// fleet's requirements apply to their copies instead.

const carrierGuard = onlyGuard + 1

// IsCarrier reports whether a capability is that of a link's carriers.
func IsCarrier(capability string) bool { return strings.HasPrefix(capability, api.CarrierAction+":") }

// withCarriers returns the offers of an agent with the capabilities caps, plus one for its carriers if it is a link.
func withCarriers(offers []string, agent string, caps []string) []string {
	site, isLink := strings.CutPrefix(agent, api.LinkAgentPrefix)
	if !isLink || site == pattern.Any {
		return offers
	}
	if own := api.CarrierAction + ":" + site; slices.Contains(caps, own) {
		return append(slices.Clip(offers), sched.Guarded(carrierGuard, own))
	}
	return offers
}
