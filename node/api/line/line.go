package line

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Protocol is the value of the Upgrade header.
const Protocol = "quorate-line"

// BeatHeader is the request header in which a client states its keepalive interval, as a
// duration such as "4s". The default is 10 s.
const BeatHeader = "Quorate-Beat"

// Kinds of frames.
const (
	message = iota
	end
	beat
)

const (
	headBytes   = 5
	bufferBytes = 4 << 10 // read buffer size
	keepBytes   = 1 << 20 // largest message buffer that is reused
	stepBytes   = 256 << 10
	maxEndBytes = 64 << 10 // maximum payload of an end frame
)

// buffers pools the message buffers of all connections, so that an idle connection holds none.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// recycle returns a buffer to the pool, unless it is too large to keep.
func recycle(b *[]byte) {
	if cap(*b) <= keepBytes {
		buffers.Put(b)
	}
}

// Times holds a connection's heartbeat interval and its read timeout.
type Times struct{ Beat, Silence time.Duration }

// Defaults for each side. A client detects a stalled node within ten seconds, as it does over
// HTTP/2.
var (
	NodeTimes   = Times{Beat: 4 * time.Second, Silence: 25 * time.Second}
	ClientTimes = Times{Beat: 4 * time.Second, Silence: 10 * time.Second}
)

// ErrSilent reports that the peer sent nothing within the read timeout.
var ErrSilent = errors.New("line: timed out waiting for the peer")

// ErrTooLarge reports a message that exceeds the size limit.
var ErrTooLarge = errors.New("line: the message is too large")

// ErrFrame reports an invalid frame.
var ErrFrame = errors.New("line: invalid frame")

// Ended reports that the peer ended the stream with an error.
type Ended struct{ Problem []byte }

// Error implements error.
func (e *Ended) Error() string { return "line: the peer ended the stream with an error" }

// Conn is a framed connection. Only one goroutine at a time may call Receive. The other methods are
// safe for concurrent use.
type Conn struct {
	c     net.Conn
	in    *bufio.Reader
	times Times
	limit int
	taken func(n int) error
	body  *[]byte // pooled buffer that holds the last message; nil if there is none
	armed time.Time

	wrote  atomic.Int64 // time of the last write, in Unix nanoseconds
	beats  *time.Timer
	writes sync.Mutex
	ended  bool // an end frame was sent

	mu struct {
		sync.Mutex
		deadline time.Time
	}
}

// New returns a Conn that uses c. read holds any bytes buffered after the HTTP handshake. limit is
// the maximum size of a received message. If taken is not nil, it is called with the number of
// message bytes as they arrive, and an error from it fails Receive.
func New(c net.Conn, read *bufio.Reader, limit int, t Times, taken func(n int) error) *Conn {
	l := &Conn{c: c, times: t, limit: limit, taken: taken}
	var from io.Reader = source{l}
	if n := read.Buffered(); n > 0 {
		early, _ := read.Peek(n) // cannot fail for buffered bytes
		from = io.MultiReader(&io.LimitedReader{R: read, N: int64(len(early))}, from)
	}
	l.in = bufio.NewReaderSize(from, bufferBytes)
	l.wrote.Store(time.Now().UnixNano())
	l.beats = time.AfterFunc(time.Hour, l.beat)
	l.beats.Reset(t.Beat)
	return l
}

// beat sends a heartbeat if the connection has been idle for the heartbeat interval.
func (l *Conn) beat() {
	idle := time.Duration(time.Now().UnixNano() - l.wrote.Load())
	if idle >= l.times.Beat {
		idle = 0
		if !l.writes.TryLock() {
			idle = l.times.Beat / 2 // a message is being written
		} else {
			err := l.write([]byte{beat, 0, 0, 0, 0})
			l.writes.Unlock()
			if err != nil {
				return
			}
		}
	}
	l.beats.Reset(l.times.Beat - idle)
}

// source reads from the connection and enforces the read timeout.
type source struct{ l *Conn }

// Read implements io.Reader.
func (s source) Read(p []byte) (int, error) {
	l := s.l
	if now := time.Now(); now.Sub(l.armed) > l.times.Silence/8 {
		l.armed = now
		l.arm()
	}
	n, err := l.c.Read(p)
	if err != nil && errors.Is(err, os.ErrDeadlineExceeded) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.mu.deadline.IsZero() || time.Now().Before(l.mu.deadline) {
			err = ErrSilent
		}
	}
	return n, err
}

// arm sets the read deadline to the earlier of the read timeout and the caller's deadline.
func (l *Conn) arm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := time.Now().Add(l.times.Silence)
	if d := l.mu.deadline; !d.IsZero() && d.Before(t) {
		t = d
	}
	_ = l.c.SetReadDeadline(t) // fails only when the connection is closed
}

// SetReadDeadline sets the deadline for Receive. A zero t means no deadline.
func (l *Conn) SetReadDeadline(t time.Time) error {
	l.mu.Lock()
	l.mu.deadline = t
	l.mu.Unlock()
	l.arm()
	return nil
}

// SetWriteDeadline sets the deadline for writes. A zero t means no deadline.
func (l *Conn) SetWriteDeadline(t time.Time) error { return l.c.SetWriteDeadline(t) }

// Receive returns the next message, which is valid until the next call. It returns io.EOF if the
// peer ended the stream normally, and an [Ended] if the peer sent an error.
func (l *Conn) Receive() ([]byte, error) {
	if l.body != nil {
		recycle(l.body)
		l.body = nil
	}
	for {
		head, err := l.in.Peek(headBytes)
		if err != nil {
			return nil, unexpectedEOF(err)
		}
		kind, n := head[0], int64(binary.BigEndian.Uint32(head[1:]))
		_, _ = l.in.Discard(headBytes) // cannot fail after Peek
		switch {
		case kind == beat && n == 0:
			continue
		case kind == message && n <= int64(l.limit):
			return l.read(int(n))
		case kind == message:
			return nil, fmt.Errorf("%w: %d bytes; the limit is %d", ErrTooLarge, n, l.limit)
		case kind == end && n == 0:
			return nil, io.EOF
		case kind == end && n <= maxEndBytes:
			why, err := l.read(int(n))
			if err != nil {
				return nil, err
			}
			return nil, &Ended{Problem: slices.Clone(why)}
		}
		return nil, fmt.Errorf("%w: kind %d, %d bytes", ErrFrame, kind, n)
	}
}

// read reads a payload of n bytes. The buffer grows as data arrives, so a false length cannot force
// a large allocation.
func (l *Conn) read(n int) ([]byte, error) {
	if n <= l.in.Buffered() { // a small message needs no copy
		b, _ := l.in.Peek(n)
		_, _ = l.in.Discard(n)
		if err := l.count(n); err != nil {
			return nil, err
		}
		return b[:n:n], nil
	}
	l.body = buffers.Get().(*[]byte)
	b := (*l.body)[:0]
	for len(b) < n {
		at, step := len(b), min(n-len(b), stepBytes)
		b = slices.Grow(b, step)[:at+step]
		*l.body = b
		if _, err := io.ReadFull(l.in, b[at:]); err != nil {
			return nil, unexpectedEOF(err)
		}
		if err := l.count(step); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// count reports n received message bytes to the callback taken.
func (l *Conn) count(n int) error {
	if l.taken == nil || n == 0 {
		return nil
	}
	return l.taken(n)
}

// unexpectedEOF maps a close or reset without an end frame to io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Send sends the message that add appends to dst.
func (l *Conn) Send(add func(dst []byte) ([]byte, error)) error {
	l.writes.Lock()
	defer l.writes.Unlock()
	if l.ended {
		return io.EOF
	}
	buf := buffers.Get().(*[]byte)
	defer recycle(buf)
	b, err := add(append((*buf)[:0], message, 0, 0, 0, 0))
	if err != nil {
		return err
	}
	*buf = b
	return l.write(b)
}

// End sends an end frame, after which nothing more can be sent. A non-empty problem reports an
// error.
func (l *Conn) End(problem []byte) error {
	l.writes.Lock()
	defer l.writes.Unlock()
	if l.ended {
		return nil
	}
	l.ended = true
	l.beats.Stop()
	return l.write(append([]byte{end, 0, 0, 0, 0}, problem...))
}

// write sends a frame in a single write. The caller must hold l.writes.
func (l *Conn) write(frame []byte) error {
	if uint64(len(frame)-headBytes) > math.MaxUint32 {
		return ErrTooLarge
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-headBytes))
	_, err := l.c.Write(frame)
	l.wrote.Store(time.Now().UnixNano())
	return err
}

// Linger half-closes the connection, waits up to most for the peer to close it, and then closes it.
// Closing with unread input would reset the connection and could discard the last frames sent.
func (l *Conn) Linger(most time.Duration) {
	if w, ok := l.c.(interface{ CloseWrite() error }); ok && w.CloseWrite() == nil {
		_ = l.c.SetReadDeadline(time.Now().Add(most))
		_, _ = io.Copy(io.Discard, l.c)
	}
	l.Close()
}

// Close closes the connection.
func (l *Conn) Close() error {
	l.beats.Stop()
	return l.c.Close()
}
