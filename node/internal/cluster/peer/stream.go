package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/contain"
)

// A snapshot stream consists of chunks and an end frame with the total length and checksum. The
// receiver replies with a verdict frame. Either node may open a stream; the dial direction rule
// applies only to main connections.

// errVerdict means that the receiver replied before the stream ended.
var errVerdict = errors.New("the receiver aborted the stream")

// SendSnapshot streams the output of write to the peer's Handler.Snapshot and waits for the result.
// It returns nil if the peer accepted the whole snapshot. Cancelling ctx aborts the transfer.
func (t *Transport) SendSnapshot(ctx context.Context, to uint64, write func(io.Writer) error) error {
	r, c := t.conn(to)
	if r == nil || r.address() == "" {
		return ErrPeerDown
	}
	l, err := t.connect(ctx, r.address(), forSnapshot, to, SnapshotChunkBytes)
	if err != nil {
		return fmt.Errorf("peer: snapshot: %w", err)
	}
	defer l.release()
	nc := l.nc

	w := &chunkWriter{nc: nc, buf: make([]byte, 0, SnapshotChunkBytes), window: newStreamWindow(c)}
	verdict := make(chan error, 1)
	go func() { // exits when this function closes the connection
		v := readVerdict(l.fr, w.window)
		w.gotVerdict.Store(true)
		if w.window != nil {
			w.window.wake()
		}
		_ = nc.SetWriteDeadline(time.Unix(1, 0)) // wakes a blocked write
		verdict <- v
	}()
	if err = write(w); err == nil {
		err = w.end()
	}
	if err != nil && w.err == nil {
		_ = nc.Close() // the write callback failed; without an end frame the receiver discards the stream
		<-verdict
		return fmt.Errorf("peer: snapshot: %w", err)
	}
	if err != nil {
		_ = nc.SetReadDeadline(t.cfg.handshakeDeadline()) // the verdict may explain the failure
	}
	switch v := <-verdict; {
	case ctx.Err() != nil:
		return fmt.Errorf("peer: snapshot: %w", ctx.Err())
	case v == nil && err != nil:
		return fmt.Errorf("peer: snapshot: %w", errVerdict)
	case v != nil:
		return fmt.Errorf("peer: snapshot: %w", v)
	}
	return nil
}

// readVerdict returns the receiver's verdict. It passes acknowledgements to w, which may be nil.
func readVerdict(fr *frameReader, w *streamWindow) error {
	var f frame
	err := fr.next(&f)
	for ; err == nil && f.typ == typeMarkAck && w != nil; err = fr.next(&f) {
		w.newest.Store(f.id)
		w.wake()
	}
	switch {
	case err != nil:
		return err
	case f.typ != typeVerdict:
		return errFrameUnexpected
	case f.kind == statusOK:
		return nil
	}
	return parseError(f.body)
}

// chunkWriter splits a stream into frames.
type chunkWriter struct {
	nc         net.Conn
	window     *streamWindow // nil if the stream is not paced
	buf        []byte        // partial chunk
	out        []byte
	total      uint64
	crc        uint32
	err        error       // first connection error; later writes return it too
	gotVerdict atomic.Bool // set on the receiver's reply, before the write deadline is expired; send checks it after extending the deadline
}

func (w *chunkWriter) Write(b []byte) (int, error) {
	n := len(b)
	for len(b) > 0 {
		k := copy(w.buf[len(w.buf):cap(w.buf)], b)
		w.buf, b = w.buf[:len(w.buf)+k], b[k:]
		if len(w.buf) == cap(w.buf) {
			if err := w.flush(); err != nil {
				return n - len(b), err
			}
		}
	}
	return n, w.err
}

func (w *chunkWriter) flush() error {
	if w.err != nil || len(w.buf) == 0 {
		return w.err
	}
	w.crc = crc32.Update(w.crc, castagnoli, w.buf)
	w.total += uint64(len(w.buf))
	w.sendChunk(w.buf)
	w.buf = w.buf[:0]
	return w.err
}

func (w *chunkWriter) send(frames ...*frame) {
	w.out = w.out[:0]
	for _, f := range frames {
		w.out = appendFrame(w.out, f)
	}
	w.err = w.nc.SetWriteDeadline(time.Now().Add(StallTimeout))
	if w.err == nil && w.gotVerdict.Load() {
		w.err = errVerdict
	}
	if w.err == nil {
		_, w.err = w.nc.Write(w.out)
	}
}

func (w *chunkWriter) end() error {
	if err := w.flush(); err != nil {
		return err
	}
	w.send(&frame{typ: typeEnd, id: w.total, crc: w.crc})
	return w.err
}

// chunkReader reads a snapshot stream. It returns io.EOF only if the end frame matches the length
// and checksum of the data.
type chunkReader struct {
	nc    net.Conn
	fr    *frameReader
	rest  []byte
	total uint64
	crc   uint32
	err   error // first error; later reads return it too
}

func (r *chunkReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 && r.err == nil {
		r.err = r.fill()
	}
	if len(r.rest) > 0 {
		n := copy(b, r.rest)
		r.rest = r.rest[n:]
		return n, nil
	}
	return 0, r.err
}

func (r *chunkReader) fill() error {
	_ = r.nc.SetReadDeadline(time.Now().Add(StallTimeout))
	var f frame
	if err := r.fr.next(&f); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	switch f.typ {
	case typeChunk:
		r.rest = f.body
		r.total += uint64(len(f.body))
		r.crc = crc32.Update(r.crc, castagnoli, f.body)
		return nil
	case typeMark:
		_ = r.nc.SetWriteDeadline(time.Now().Add(StallTimeout))
		_, _ = r.nc.Write(appendFrame(nil, &frame{typ: typeMarkAck, id: f.id})) // a read reports a broken connection
		return nil
	case typeEnd:
		if f.id != r.total || f.crc != r.crc {
			return fmt.Errorf("%w: received %d bytes, sender reported %d", errFrameCRC, r.total, f.id)
		}
		return io.EOF
	}
	return errFrameUnexpected
}

// serveSnapshot passes a stream to the handler and replies with the result.
func (t *Transport) serveSnapshot(nc *countingConn, fr *frameReader, h *hello) {
	fr.max = SnapshotChunkBytes
	_, handler, _ := t.self()
	r := &chunkReader{nc: nc, fr: fr}
	err := handler.Snapshot(h.raftID, r)
	if err == nil { // verify any data that the handler left unread
		_, err = io.Copy(io.Discard, r)
	}
	f := frame{typ: typeVerdict, kind: statusOK}
	if err != nil {
		t.cfg.Logger.Warn("snapshot rejected", "layer", layer, "peer", nc.RemoteAddr().String(), "error", err)
		var re *RemoteError
		if !errors.As(err, &re) {
			re = &RemoteError{Code: "snapshot_refused", Text: err.Error()}
		}
		f.kind, f.body = statusError, appendError(nil, re)
	}
	_ = nc.SetWriteDeadline(t.cfg.handshakeDeadline())
	if _, werr := nc.Write(appendFrame(nil, &f)); werr != nil || err == nil {
		return
	}
	// Closing with unread data would reset the connection and could discard the verdict. The sender
	// stops writing once it receives the verdict.
	_ = nc.SetReadDeadline(t.cfg.handshakeDeadline())
	_, _ = io.Copy(io.Discard, nc)
}

// CallForm sends a bootstrap request to addr and returns the response. It returns a *RefusedError
// if the handshake is rejected.
func (t *Transport) CallForm(ctx context.Context, addr string, req []byte) ([]byte, error) {
	if len(req) > MaxFormBytes {
		return nil, ErrTooLarge
	}
	l, err := t.connect(ctx, addr, forForm, 0, MaxFormBytes)
	if err != nil {
		return nil, fmt.Errorf("peer: bootstrap: %w", err)
	}
	defer l.release()
	_ = l.nc.SetDeadline(time.Now().Add(StallTimeout))
	var f frame
	if _, err = l.nc.Write(appendFrame(nil, &frame{typ: typeForm, body: req})); err == nil {
		err = l.fr.next(&f)
	}
	if err == nil && f.typ != typeAnswer {
		err = errFrameUnexpected
	}
	if err != nil {
		return nil, fmt.Errorf("peer: bootstrap: %w", errors.Join(ctx.Err(), err))
	}
	return f.body, nil
}

// serveForm serves one bootstrap request.
func (t *Transport) serveForm(nc *countingConn, fr *frameReader, h *hello) {
	t.mu.Lock()
	answer := t.mu.form
	t.mu.Unlock()
	fr.max = MaxFormBytes
	_ = nc.SetDeadline(t.cfg.handshakeDeadline())
	var f frame
	if err := fr.next(&f); err != nil || f.typ != typeForm || answer == nil {
		return
	}
	if bytes.HasPrefix(f.body, []byte(identityPrefix)) {
		answer = func(request []byte) []byte { return t.answerIdentity(h, request) }
	}
	var out []byte
	_ = contain.Run(t.cfg.Logger, "bootstrap request", func() { out = answer(f.body) })
	if out == nil || len(out) > MaxFormBytes {
		return
	}
	_ = nc.SetDeadline(t.cfg.handshakeDeadline()) // the handler may have waited for an fsync
	_, _ = nc.Write(appendFrame(nil, &frame{typ: typeAnswer, body: out}))
}
