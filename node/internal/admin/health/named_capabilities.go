package health

import (
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api/text"
)

// Limits on the cardinality of capability labels. Each label creates three time series, and a
// target may be unbounded, such as an order number.
const (
	namedActions = 32
	NamedTargets = 8 // per action; further targets are labelled action:*
)

// capabilityLabels holds the capabilities that have their own metric label. Labels go to the first
// capabilities that this process sees.
type capabilityLabels struct {
	mu struct {
		sync.Mutex
		targets map[string]map[string]bool // labelled targets of each action
	}
}

// label returns the metric label of a capability, which is a wildcard once the limits are reached.
func (n *capabilityLabels) label(capability string) string {
	capability = text.Shown(capability) // stored values may be invalid UTF-8
	action, target, _ := strings.Cut(capability, ":")
	n.mu.Lock()
	defer n.mu.Unlock()
	of := n.mu.targets[action]
	switch {
	case of[target]:
		return capability
	case of == nil && len(n.mu.targets) >= namedActions:
		return "*:*"
	case len(of) >= NamedTargets:
		return action + ":*"
	case of == nil:
		if n.mu.targets == nil {
			n.mu.targets = map[string]map[string]bool{}
		}
		of = map[string]bool{}
		n.mu.targets[action] = of
	}
	of[target] = true
	return capability
}
