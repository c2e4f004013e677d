package peer

import (
	"os"
	"sync/atomic"
	"time"
)

// streamWindow paces a snapshot stream, which shares its link with the heartbeats of the main connection.
type streamWindow struct {
	window
	t       *Transport
	newest  atomic.Uint64 // highest acknowledged offset; stored by the goroutine that reads the verdict
	changed chan struct{} // capacity 1: an acknowledgement or the verdict has arrived
}

// newStreamWindow returns nil unless the peer has offered pacing on its main connection c.
func newStreamWindow(c *conn) *streamWindow {
	if c == nil || !c.paced.Load() {
		return nil
	}
	w := &streamWindow{t: c.t, changed: make(chan struct{}, 1)}
	w.rtt, _ = c.trips.least()
	return w
}

func (w *streamWindow) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// await waits until the window has room, and returns how many bytes to send next.
func (w *streamWindow) await(aborted *atomic.Bool) (int, error) {
	for !aborted.Load() {
		now := time.Now()
		w.ack(w.newest.Load(), now)
		if size := w.size(now); w.inFlight() < size {
			return step(size), nil
		}
		select {
		case <-w.changed:
			w.t.recordProgress()
		case <-time.After(StallTimeout):
			return 0, os.ErrDeadlineExceeded
		}
	}
	return 0, errVerdict
}

// sendChunk sends data as one chunk, or as several with a mark after each if the stream is paced.
func (w *chunkWriter) sendChunk(data []byte) {
	if w.window == nil {
		w.send(&frame{typ: typeChunk, body: data})
		return
	}
	for len(data) > 0 && w.err == nil {
		var n int
		if n, w.err = w.window.await(&w.gotVerdict); w.err == nil {
			n = min(n, len(data))
			w.window.sent += uint64(n)
			w.send(&frame{typ: typeChunk, body: data[:n]}, &frame{typ: typeMark, id: w.window.sent})
			data = data[n:]
		}
	}
}
