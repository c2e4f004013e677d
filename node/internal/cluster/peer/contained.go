package peer

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/node/internal/contain"
)

// A panic in a handler fails one request or drops one notification. Panics while handling raft
// messages and snapshots are not recovered here, because they affect replica state.

// handleRequest calls the handler. It reports a panic as ErrCallLost, because the request may have had an effect.
func (c *conn) handleRequest(ctx context.Context, method uint8, body []byte) (out []byte, err error) {
	if p := contain.Run(c.t.cfg.Logger, "peer request", func() { out, err = c.h.Request(ctx, c.peer.id, method, body) }); p != nil {
		return nil, fmt.Errorf("%w: %w", ErrCallLost, p)
	}
	return out, err
}

func (c *conn) handleNotification(kind uint8, body []byte) {
	_ = contain.Run(c.t.cfg.Logger, "peer notification", func() { c.h.Notify(c.peer.id, kind, body) })
}
