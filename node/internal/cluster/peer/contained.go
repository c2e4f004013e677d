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

// serveInline reports whether the handler accepted a request on the reader goroutine.
func (c *conn) serveInline(id uint64, method uint8, body []byte) (taken bool) {
	s, ok := c.h.(Server)
	if !ok {
		return false
	}
	answer := func(out []byte, err error) { c.respondNow(id, out, err) }
	if contain.Run(c.t.cfg.Logger, "peer request", func() { taken = s.Serve(c.peer.id, method, body, answer) }) != nil {
		answer(nil, ErrCallLost) // the caller ignores a second response
		return true
	}
	return taken
}

func (c *conn) handleNotification(kind uint8, body []byte) {
	_ = contain.Run(c.t.cfg.Logger, "peer notification", func() { c.h.Notify(c.peer.id, kind, body) })
}
