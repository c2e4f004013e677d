package web

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/server/limiter"
)

// writeTimeout is the default time limit for each write to a client.
const writeTimeout = 30 * time.Second

// In HTTP/2, a deadline also expires between reads and writes, and resets the stream. Streams that
// may pause therefore set a deadline only while they read or write.

// timedBody applies a timeout to a whole request body, or to every read if the field each is true. It clears
// the deadline at the end of the body; otherwise the deadline would expire during a long poll and look like a
// disconnect.
type timedBody struct {
	io.ReadCloser
	rc      *http.ResponseController
	timeout time.Duration
	each    bool
	begun   bool
	meter   *limiter.Meter // nil if the bytes read are not retained
}

func (b *timedBody) Read(p []byte) (int, error) {
	if !b.begun || b.each {
		b.begun = true
		_ = b.rc.SetReadDeadline(time.Now().Add(b.timeout)) // httptest.ResponseRecorder has no deadlines
	}
	n, err := b.ReadCloser.Read(p)
	if b.meter != nil {
		if over := b.meter.Add(n); over != nil {
			return n, over
		}
	}
	if b.each || errors.Is(err, io.EOF) {
		_ = b.rc.SetReadDeadline(time.Time{})
	}
	return n, err
}

// reply is a ResponseWriter that records the status and applies a write timeout.
type reply struct {
	http.ResponseWriter
	rc      *http.ResponseController // controls ResponseWriter
	conn    *liveness.Conn           // nil in tests
	timeout time.Duration
	status  int
	wrote   bool // some of the body was written
	http2   bool
	gzip    bool // see negotiateGzip
	whole   bool // the next write is the complete response

	toLink      bool // see negotiateHeader
	shortHeader bool // see negotiateHeader

	keepAlive *keepAlive // nil unless the response is an event stream
}

// markFinalWrite marks the next write as the complete response, so that the write deadline stays in effect
// until the response has been sent.
func markFinalWrite(w http.ResponseWriter) {
	if r, ok := w.(*reply); ok {
		r.whole = true
	}
}

func (w *reply) WriteHeader(status int) {
	if status >= 200 && w.status == 0 {
		w.begin(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *reply) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.begin(http.StatusOK)
	}
	if k := w.keepAlive; k != nil {
		k.Lock()
		defer k.Unlock()
		defer k.sent(b)
	}
	w.wrote = w.wrote || len(b) > 0
	w.setDeadline()
	defer w.clearDeadline()
	return w.ResponseWriter.Write(b)
}

// FlushError supports http.ResponseController.
func (w *reply) FlushError() error {
	if w.status == 0 {
		w.begin(http.StatusOK)
	}
	if k := w.keepAlive; k != nil {
		k.Lock()
		defer k.Unlock()
	}
	w.setDeadline()
	defer w.clearDeadline()
	return w.rc.Flush()
}

// Unwrap supports http.ResponseController.
func (w *reply) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// setDeadline sets the write deadline.
func (w *reply) setDeadline() {
	_ = w.rc.SetWriteDeadline(time.Now().Add(w.timeout)) // httptest.ResponseRecorder has no deadlines
}

// clearDeadline clears the write deadline of an HTTP/2 stream until the next write.
func (w *reply) clearDeadline() {
	if w.http2 && !w.whole {
		_ = w.rc.SetWriteDeadline(time.Time{})
	}
}

// end sets a deadline for the data that the server sends after the handler returns.
func (w *reply) end() {
	if w.keepAlive != nil {
		w.keepAlive.stop()
	}
	if w.http2 && !w.whole {
		w.setDeadline()
	}
}
