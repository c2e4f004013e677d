package compliance

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
)

// checkPatterns rejects patterns that could never take effect. Stored packs skip this check, because earlier
// releases accepted such patterns.
func (p *Pack) checkPatterns() error {
	if len(p.ignored) > 0 {
		return fmt.Errorf("human_in_the_loop: auto_approve %.80q: * is allowed only at the end of the action and of the target", p.ignored[0])
	}
	for _, r := range p.Rules {
		for _, v := range r.Trigger.Verbs {
			if err := pattern.CheckCapability(v); err != nil {
				return fmt.Errorf("rule %s: trigger: %w", r.ID, err)
			}
		}
	}
	return nil
}

// IgnoredApprovals returns a stored manifest's unsupported auto_approve patterns, which have no effect.
func (p *Pack) IgnoredApprovals() []string { return p.ignored }

// prefixOnly reports whether a verb has wildcards only at the end of its action or target. Earlier releases
// treated a * elsewhere as a literal, so expanding it now would auto-approve more actions.
func prefixOnly(verb string) bool {
	action, target, _ := strings.Cut(verb, ":")
	return !pattern.Has(strings.TrimSuffix(action, pattern.Any) + strings.TrimSuffix(target, pattern.Any))
}
