package node

import (
	"context"
	"sync"

	"github.com/quorate/quorate/node/internal/contain"
)

// startup owns the goroutine that forms or joins a cluster. After Open has returned, only that goroutine opens and
// starts a core. Close ends it before anything else, so the node then has either a complete core or none for good.
// The zero value has no goroutine.
type startup struct {
	cancel  context.CancelFunc // set before Open returns
	running sync.WaitGroup
}

// stop ends the goroutine. If that is opening the store, stop waits until the core has started.
func (s *startup) stop() {
	if s.cancel != nil {
		s.cancel()
	}
	s.running.Wait()
}

// starting runs fn as the startup goroutine. Open calls it at most once. A panic in fn stops the node, because
// opening a replica applies its raft log and may have left the state partly updated.
func (n *Node) starting(fn func(context.Context)) {
	ctx, cancel := context.WithCancel(n.ctx)
	n.startup.cancel = cancel
	n.startup.running.Go(func() {
		if err := contain.Run(n.cfg.Logger, "startup", func() { fn(ctx) }); err != nil {
			n.fail(err)
		}
	})
}
