package node

import "github.com/quorate/quorate/node/internal/testhook"

func init() {
	testhook.Of = func(config any) *testhook.Hooks { return &config.(*Config).hooks }
	testhook.Resources = func(node any) any { return node.(*Node).core.Load().resources }
	testhook.Inspect = func(node any) testhook.Parts {
		n := node.(*Node)
		parts := testhook.Parts{Config: &n.cfg, Ring: n.cfg.ring}
		if c := n.core.Load(); c != nil {
			parts.Router, parts.Services = c.Router, c.services
		}
		return parts
	}
}
