package web

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/internal/gate"
)

// writeTimeout is how long a client may take nothing of its answer before it is
// gone.
const writeTimeout = 30 * time.Second

// HTTP/2 counts a deadline down between reads and writes as well, and ends the
// stream with it. What may pause therefore has a deadline only while it reads or
// writes.

// timedBody ends a body that does not arrive: the whole within the timeout, or
// each read of a stream. The deadline goes away with the end of the body: a
// long poll waits much longer, and a deadline would look like a lost client.
type timedBody struct {
	io.ReadCloser
	rc      *http.ResponseController
	timeout time.Duration
	each    bool
	begun   bool
	meter   *gate.Meter // nil: what has passed is not kept
}

func (b *timedBody) Read(p []byte) (int, error) {
	if !b.begun || b.each {
		b.begun = true
		_ = b.rc.SetReadDeadline(time.Now().Add(b.timeout)) // a recorder in a test has none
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

// reply notes what was answered, and gives up on a client that reads nothing.
type reply struct {
	http.ResponseWriter
	rc      *http.ResponseController // of ResponseWriter
	timeout time.Duration
	status  int
	wrote   bool // a byte of the body
	http2   bool
	whole   bool // what is written now is all of the answer
}

// last says that the answer is written at once: its deadline stays until it is
// sent.
func last(w http.ResponseWriter) {
	if r, ok := w.(*reply); ok {
		r.whole = true
	}
}

func (w *reply) WriteHeader(status int) {
	if status >= 200 && w.status == 0 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *reply) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.status = http.StatusOK
	}
	w.wrote = w.wrote || len(b) > 0
	w.hurry()
	defer w.rest()
	return w.ResponseWriter.Write(b)
}

// FlushError is for http.ResponseController.
func (w *reply) FlushError() error {
	w.status = cmp.Or(w.status, http.StatusOK)
	w.hurry()
	defer w.rest()
	return w.rc.Flush()
}

// Unwrap is for http.ResponseController.
func (w *reply) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// hurry gives the client its time to take what is written.
func (w *reply) hurry() {
	_ = w.rc.SetWriteDeadline(time.Now().Add(w.timeout)) // a recorder in a test has none
}

// rest ends that time until something is written again.
func (w *reply) rest() {
	if w.http2 && !w.whole {
		_ = w.rc.SetWriteDeadline(time.Time{})
	}
}

// end is for what the server sends when the request has been handled.
func (w *reply) end() {
	if w.http2 && !w.whole {
		w.hurry()
	}
}
