package compliance

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
)

// checkPatterns rejects patterns that cannot apply. Stored packs skip this check, because earlier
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

// IgnoredApprovals returns the auto_approve patterns of a stored manifest that approve nothing.
func (p *Pack) IgnoredApprovals() []string { return p.ignored }

// prefixOnly reports whether a verb has wildcards only at the end of its parts. Earlier releases
// stored other auto_approve patterns but matched them literally, so honoring those would widen a grant.
func prefixOnly(verb string) bool {
	action, target, _ := strings.Cut(verb, ":")
	return !pattern.Has(strings.TrimSuffix(action, pattern.Any) + strings.TrimSuffix(target, pattern.Any))
}
