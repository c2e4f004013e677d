package web

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// A reverse proxy with default settings collects a response before it passes it on, and gives up after
// 60 seconds without data. Every response goes through a reply, which prevents both.

const (
	// keepAliveAfter is how long an event stream may be idle before it gets a comment line. The node's own
	// streams write more often; relayed ones may not.
	keepAliveAfter = 20 * time.Second
	// proxiedWait limits the long polls of HTTP/1.0 requests, which come from nginx.
	proxiedWait = 50 * time.Second
)

var unbuffered = []string{"no"}

// begin runs before the response header is written.
func (w *reply) begin(status int) {
	w.status = status
	h := w.Header()
	if ids := h["X-Request-Id"]; len(ids) > 1 { // a forwarded response has its own, which is the one that a provider's support asks for
		h["X-Request-Id"] = ids[len(ids)-1:]
	}
	_, sized := h["Content-Length"]
	events := strings.HasPrefix(h.Get("Content-Type"), "text/event-stream")
	if status == http.StatusOK && (events || !sized) {
		h["X-Accel-Buffering"] = unbuffered
	}
	if status == http.StatusOK && events && !sized {
		k := &keepAlive{atLine: true}
		k.Lock()
		defer k.Unlock()
		w.keepAlive, k.timer = k, time.AfterFunc(keepAliveAfter, func() { w.comment(k) })
	}
}

// keepAlive is the state of an event stream. Its lock serializes all writes to the response.
type keepAlive struct {
	sync.Mutex
	timer  *time.Timer
	atLine bool // the next byte starts a line
	ended  bool
}

// comment writes a comment line, which does not affect the event that it may interrupt.
func (w *reply) comment(k *keepAlive) {
	k.Lock()
	defer k.Unlock()
	if k.ended || !k.atLine {
		return
	}
	w.setDeadline()
	defer w.clearDeadline()
	if _, err := io.WriteString(w.ResponseWriter, ": alive\n"); err == nil && w.rc.Flush() == nil {
		k.timer.Reset(keepAliveAfter)
	}
}

// sent postpones the next comment. Call with the lock held.
func (k *keepAlive) sent(b []byte) {
	if len(b) > 0 {
		k.atLine = b[len(b)-1] == '\n'
		k.timer.Reset(keepAliveAfter)
	}
}

// stop waits for a comment that is being written, and prevents further ones.
func (k *keepAlive) stop() {
	k.Lock()
	defer k.Unlock()
	k.ended = true
	k.timer.Stop()
}

// abort ends a response so that the client sees the truncation. It does not return.
func (w *reply) abort(r *http.Request) {
	if !r.ProtoAtLeast(1, 1) {
		w.conn.Reset() // in HTTP/1.0, an orderly close marks the end of the body
	}
	panic(http.ErrAbortHandler)
}
