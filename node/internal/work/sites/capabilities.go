package sites

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// verifierSuffix ends the action of the verifier that an SDK declares for an effect.
const verifierSuffix = ".verify"

// withVerifiers returns a link's patterns with those of their verifiers.
func withVerifiers(patterns []string) []string {
	all := slices.Clone(patterns)
	for _, p := range patterns {
		action, target, _ := strings.Cut(p, ":")
		if verifier := action + verifierSuffix + ":" + target; action != pattern.Any && !slices.Contains(all, verifier) {
			all = append(all, verifier)
		}
	}
	return all
}

// intersect returns the pattern of the capabilities that two patterns share, or "" if there are none.
func intersect(a, b string) string {
	both := func(x, y string) string {
		if x == pattern.Any {
			return y
		}
		if y == pattern.Any || x == y {
			return x
		}
		return ""
	}
	actionA, targetA, _ := strings.Cut(a, ":")
	actionB, targetB, _ := strings.Cut(b, ":")
	action, target := both(actionA, actionB), both(targetA, targetB)
	if action == "" || target == "" {
		return ""
	}
	return action + ":" + target
}

// checkPatterns validates the two lists of a link. A task that matched both would cross forever.
func checkPatterns(outbound, inbound []string) error {
	if max(len(outbound), len(inbound)) > api.MaxLinkCapabilities {
		return problem.InvalidSite.Errorf("a link can take %d capabilities, and send as many; use ACTION:* for several", api.MaxLinkCapabilities)
	}
	for _, p := range slices.Concat(outbound, inbound) {
		if err := pattern.CheckCapability(p); err != nil {
			return problem.InvalidSite.Errorf("%v", err)
		}
		if pattern.PartialCapability(p) || strings.HasPrefix(p, api.CarrierAction+":") {
			return problem.InvalidSite.Errorf("pattern %.80q matches no task; * must be the whole action or target", p)
		}
		if e := cmp.Or(spec.CheckNames("a capability", p+verifierSuffix), spec.CheckText("a capability", p)); e != nil {
			return e
		}
	}
	for _, out := range withVerifiers(outbound) {
		for _, in := range withVerifiers(inbound) {
			if shared := intersect(out, in); shared != "" {
				return problem.InvalidSite.Errorf("the link would both take and send %s; narrow --take or --send", shared)
			}
		}
	}
	return nil
}
