package node

import "github.com/quorate/quorate/node/internal/testhook"

func init() {
	testhook.Install = func(config any, h testhook.Hooks) {
		c := config.(*Config)
		c.hooks, c.proxy.Dial, c.reads, c.logRetain = h, h.Dial, h.MaxFormat, h.LogRetain
	}
	testhook.Resources = func(node any) any { return node.(*Node).core.Load().resources }
	testhook.Router = func(node any) any {
		if c := node.(*Node).core.Load(); c != nil {
			return c.Router
		}
		return nil
	}
}
