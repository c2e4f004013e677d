package peer

import (
	"sync"

	"github.com/quorate/quorate/node/internal/contain"
)

// inlineCall is a request that a [Server] handles. It is reused, with its buffer, once it has its response.
type inlineCall struct {
	conn   *conn
	id     uint64
	buf    []byte // empty unless it holds the request
	answer func([]byte, error)
}

var inlineCalls sync.Pool

// prepareInline provides the inlineCall for the next request. Only the read goroutine may call it.
func (c *conn) prepareInline() {
	call, ok := inlineCalls.Get().(*inlineCall)
	if !ok {
		call = new(inlineCall)
		call.answer = call.respond
	}
	c.inline, c.fr.request = call, &call.buf
}

func (x *inlineCall) respond(out []byte, err error) {
	x.conn.respondNow(x.id, out, err)
	x.conn, x.buf = nil, x.buf[:0]
	inlineCalls.Put(x)
}

// serveInline reports whether the handler accepted a request on the reader goroutine. If not, the caller owns body.
func (c *conn) serveInline(id uint64, method uint8, body []byte) (taken bool) {
	s, ok := c.h.(Server)
	if !ok {
		return false
	}
	if c.inline == nil {
		c.prepareInline()
	}
	call := c.inline
	call.conn, call.id = c, id
	if contain.Run(c.t.cfg.Logger, "peer request", func() { taken = s.Serve(c.peer.id, method, body, call.answer) }) != nil {
		c.respondNow(id, nil, ErrCallLost) // the caller ignores a second response
		taken = true
	}
	if taken {
		c.prepareInline()
	} else if len(call.buf) > 0 {
		call.buf = nil
	}
	return taken
}
