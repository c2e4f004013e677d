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

// Protocol is the name in the header Upgrade.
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
	bufferBytes = 4 << 10  // read at once, beside the rest of a larger message
	keepBytes   = 64 << 10 // of a buffer for messages, between them
	stepBytes   = 256 << 10
	maxEndBytes = 64 << 10 // of a problem
)

// Times are how often an end is heard of, and how long the other may be silent.
type Times struct{ Beat, Silence time.Duration }

// Times of both ends. A client notices a node that stands still within ten seconds, as over
// HTTP/2.
var (
	NodeTimes   = Times{Beat: 4 * time.Second, Silence: 25 * time.Second}
	ClientTimes = Times{Beat: 4 * time.Second, Silence: 10 * time.Second}
)

// ErrSilent says that nothing was heard of the other end.
var ErrSilent = errors.New("line: the other end is silent")

// ErrTooLarge says that a message is longer than its reader takes.
var ErrTooLarge = errors.New("line: the message is too large")

// ErrFrame says that something came that is no frame.
var ErrFrame = errors.New("line: not a frame")

// Ended is the end of a line for a reason.
type Ended struct{ Problem []byte }

// Error implements error.
func (e *Ended) Error() string { return "line: the other end gave up" }

// Conn is one end of a line. Receive is called by one goroutine at a time; the other methods
// by any.
type Conn struct {
	c     net.Conn
	in    *bufio.Reader
	times Times
	limit int
	taken func(n int) error
	body  []byte // of the last message
	armed time.Time

	wrote  atomic.Int64 // when, in nanoseconds
	beats  *time.Timer
	writes sync.Mutex
	out    []byte // of the last write
	muted  bool   // there was an end

	mu struct {
		sync.Mutex
		deadline time.Time
	}
}

// New makes an end of c. read has what came behind the HTTP request or answer; no message that
// is received has more than limit bytes. taken, if not nil, hears of its bytes as they arrive,
// and ends the line with an error.
func New(c net.Conn, read *bufio.Reader, limit int, t Times, taken func(n int) error) *Conn {
	l := &Conn{c: c, times: t, limit: limit, taken: taken}
	var from io.Reader = source{l}
	if n := read.Buffered(); n > 0 {
		early, _ := read.Peek(n) // what is buffered is there
		from = io.MultiReader(&io.LimitedReader{R: read, N: int64(len(early))}, from)
	}
	l.in = bufio.NewReaderSize(from, bufferBytes)
	l.wrote.Store(time.Now().UnixNano())
	l.beats = time.AfterFunc(time.Hour, l.beat)
	l.beats.Reset(t.Beat)
	return l
}

// beat says that this end is there, if it said nothing else for a while.
func (l *Conn) beat() {
	idle := time.Duration(time.Now().UnixNano() - l.wrote.Load())
	if idle >= l.times.Beat {
		idle = 0
		if !l.writes.TryLock() {
			idle = l.times.Beat / 2 // a message is being written
		} else {
			err := l.write(append(l.out[:0], beat, 0, 0, 0, 0))
			l.writes.Unlock()
			if err != nil {
				return
			}
		}
	}
	l.beats.Reset(l.times.Beat - idle)
}

// source reads the connection, and gives up on a silent one.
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

// arm sets the earlier one of both deadlines.
func (l *Conn) arm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := time.Now().Add(l.times.Silence)
	if d := l.mu.deadline; !d.IsZero() && d.Before(t) {
		t = d
	}
	_ = l.c.SetReadDeadline(t) // fails only when the connection is closed
}

// SetReadDeadline has Receive fail from then on; zero is never.
func (l *Conn) SetReadDeadline(t time.Time) error {
	l.mu.Lock()
	l.mu.deadline = t
	l.mu.Unlock()
	l.arm()
	return nil
}

// SetWriteDeadline has writes fail from then on; zero is never.
func (l *Conn) SetWriteDeadline(t time.Time) error { return l.c.SetWriteDeadline(t) }

// Receive returns the next message, which is good until the next call. It returns io.EOF when
// the other end has said that all is well, and an [Ended] with any other reason.
func (l *Conn) Receive() ([]byte, error) {
	for {
		head, err := l.in.Peek(headBytes)
		if err != nil {
			return nil, lost(err)
		}
		kind, n := head[0], int(binary.BigEndian.Uint32(head[1:]))
		_, _ = l.in.Discard(headBytes) // it is buffered
		switch {
		case kind == beat && n == 0:
			continue
		case kind == message && n <= l.limit:
			return l.read(n)
		case kind == message:
			return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, n, l.limit)
		case kind == end && n == 0:
			return nil, io.EOF
		case kind == end && n <= maxEndBytes:
			why, err := l.read(n)
			if err != nil {
				return nil, err
			}
			return nil, &Ended{Problem: why}
		}
		return nil, fmt.Errorf("%w: kind %d, %d bytes", ErrFrame, kind, n)
	}
}

// read reads the rest of a frame. Memory grows with what arrives, not with what is announced.
func (l *Conn) read(n int) ([]byte, error) {
	if cap(l.body) > keepBytes {
		l.body = nil
	}
	l.body = l.body[:0]
	for len(l.body) < n {
		at, step := len(l.body), min(n-len(l.body), stepBytes)
		l.body = slices.Grow(l.body, step)[:at+step]
		if _, err := io.ReadFull(l.in, l.body[at:]); err != nil {
			return nil, lost(err)
		}
		if l.taken != nil {
			if err := l.taken(step); err != nil {
				return nil, err
			}
		}
	}
	return l.body, nil
}

// lost is what a reader gets when the connection ends without a word.
func lost(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Send sends the message that append adds to its buffer.
func (l *Conn) Send(add func(dst []byte) ([]byte, error)) error {
	l.writes.Lock()
	defer l.writes.Unlock()
	if l.muted {
		return io.EOF
	}
	b, err := add(append(l.out[:0], message, 0, 0, 0, 0))
	if err != nil {
		return err
	}
	return l.write(b)
}

// End says that this end says nothing more; problem, if not empty, is the reason.
func (l *Conn) End(problem []byte) error {
	l.writes.Lock()
	defer l.writes.Unlock()
	if l.muted {
		return nil
	}
	l.muted = true
	l.beats.Stop()
	return l.write(append(append(l.out[:0], end, 0, 0, 0, 0), problem...))
}

// write sends a frame in one piece. Call with writes held.
func (l *Conn) write(frame []byte) error {
	if l.out = frame[:0]; cap(frame) > keepBytes {
		l.out = nil
	}
	if uint64(len(frame)-headBytes) > math.MaxUint32 {
		return ErrTooLarge
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-headBytes))
	_, err := l.c.Write(frame)
	l.wrote.Store(time.Now().UnixNano())
	return err
}

// Linger waits until the other end has closed the connection too, for so long at most: to close
// it while something comes would take away what this end said last.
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
