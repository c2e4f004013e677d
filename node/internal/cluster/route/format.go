package route

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Services read a shard's ledger format here before they use a newer command. Package upgrade raises the formats.

// FormatWaitTimeout is how long a request waits for an upgrade to finish, as in a new cluster.
const FormatWaitTimeout = 5 * time.Second

// FormatOf returns a shard's ledger format according to the local replica.
func (n *Router) FormatOf(shard uint32) (format uint8) {
	if shard == spec.ControlShard {
		n.Control.View(func(c *control.Control) { format = c.Format() })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) { format = t.Format() })
	}
	return format
}

// Upgraded calls RequireFormat for ledger format 2. The last argument names the requested feature.
func (n *Router) Upgraded(ctx context.Context, what string) error {
	return n.RequireFormat(ctx, ledger.Format2, what)
}

// RequireFormat returns the error upgrade_not_finished for the feature until every shard has the given format.
func (n *Router) RequireFormat(ctx context.Context, format uint8, feature string) error {
	timeout := time.NewTimer(n.PeerTimeout(FormatWaitTimeout))
	defer timeout.Stop()
	for {
		raised := n.Control.raised.Next()
		if n.FormatOf(spec.ControlShard) >= format {
			return nil
		}
		select {
		case <-raised:
			continue
		case <-ctx.Done():
		case <-timeout.C:
		}
		return problem.UpgradeNotFinished(feature)
	}
}
