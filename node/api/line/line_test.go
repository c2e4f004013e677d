package line

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// frequentBeats sends frequent heartbeats, for tests of the idle timeout.
var frequentBeats = Times{Beat: 20 * time.Millisecond, Silence: time.Minute}

// ends returns both ends of a loopback connection.
func ends(t *testing.T, limit int, a, b Times) (x, y *Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	there, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	here, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	x, y = New(here, bufio.NewReader(here), limit, a, nil), New(there, bufio.NewReader(there), limit, b, nil)
	t.Cleanup(func() { x.Close(); y.Close() })
	return x, y
}

func send(t *testing.T, l *Conn, text string) {
	t.Helper()
	if err := l.Send(func(dst []byte) ([]byte, error) { return append(dst, text...), nil }); err != nil {
		t.Fatal(err)
	}
}

func TestMessagesArriveInOrderAndEnd(t *testing.T) {
	x, y := ends(t, 1<<20, frequentBeats, frequentBeats)
	sent := []string{"one", "", strings.Repeat("large ", 100_000), "last"}
	go func() { // exits after the last message
		for _, s := range sent {
			_ = x.Send(func(dst []byte) ([]byte, error) { return append(dst, s...), nil })
		}
		_ = x.End([]byte("because"))
	}()
	for _, want := range sent {
		if got, err := y.Receive(); err != nil || string(got) != want {
			t.Fatalf("%.20q, %v; want %.20q", got, err, want)
		}
	}
	var e *Ended
	if _, err := y.Receive(); !errors.As(err, &e) || string(e.Problem) != "because" {
		t.Fatal(err)
	}
	if err := x.Send(func(dst []byte) ([]byte, error) { return dst, nil }); !errors.Is(err, io.EOF) {
		t.Errorf("Send after End: %v", err)
	}
	send(t, y, "answer") // the other direction is still open
	if got, err := x.Receive(); err != nil || string(got) != "answer" {
		t.Fatalf("%q, %v", got, err)
	}
	if err := y.End(nil); err != nil {
		t.Fatal(err)
	}
	if _, err := x.Receive(); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
}

// Heartbeats keep an idle connection alive. Without them it times out.
func TestIdleTimeout(t *testing.T) {
	x, y := ends(t, 10, Times{Beat: time.Hour, Silence: time.Minute}, Times{Beat: 20 * time.Millisecond, Silence: 300 * time.Millisecond})
	if _, err := y.Receive(); !errors.Is(err, ErrSilent) {
		t.Fatal(err)
	}
	x, y = ends(t, 10, frequentBeats, Times{Beat: time.Hour, Silence: 2 * time.Second})
	time.AfterFunc(3*time.Second, func() { _ = x.End(nil) })
	if _, err := y.Receive(); !errors.Is(err, io.EOF) {
		t.Fatalf("the connection timed out despite heartbeats: %v", err)
	}
}

func TestReadDeadlines(t *testing.T) {
	x, y := ends(t, 10, frequentBeats, frequentBeats)
	_ = y.SetReadDeadline(time.Unix(1, 0))
	if _, err := y.Receive(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	_ = y.SetReadDeadline(time.Time{})
	send(t, x, "more")
	if got, err := y.Receive(); err != nil || string(got) != "more" {
		t.Fatalf("%q, %v", got, err)
	}
}

func TestLimitsOfFrames(t *testing.T) {
	x, y := ends(t, 10, frequentBeats, frequentBeats)
	send(t, x, strings.Repeat("x", 11))
	if _, err := y.Receive(); !errors.Is(err, ErrTooLarge) {
		t.Fatal(err)
	}
	x, y = ends(t, 10, frequentBeats, frequentBeats)
	if _, err := x.c.Write([]byte{message, 0xff, 0, 0, 0}); err != nil { // negative as a 32-bit int
		t.Fatal(err)
	}
	if _, err := y.Receive(); !errors.Is(err, ErrTooLarge) {
		t.Fatal(err)
	}
	x, y = ends(t, 1<<30, frequentBeats, frequentBeats)
	full := errors.New("no room")
	y.taken = func(n int) error {
		if n > stepBytes {
			t.Errorf("a single read returned %d bytes", n)
		}
		return full
	}
	if _, err := x.c.Write([]byte{message, 0x3f, 0, 0, 0}); err != nil { // nearly 1 GiB announced
		t.Fatal(err)
	}
	if _, err := x.c.Write(make([]byte, stepBytes)); err != nil {
		t.Fatal(err)
	}
	if _, err := y.Receive(); !errors.Is(err, full) || cap(*y.body) > keepBytes {
		t.Fatalf("%v, with %d bytes kept", err, cap(*y.body))
	}
}

// fixedConn is a connection that serves fixed input.
type fixedConn struct {
	net.Conn
	said io.Reader
}

func (s fixedConn) Read(p []byte) (int, error)      { return s.said.Read(p) }
func (s fixedConn) Write(p []byte) (int, error)     { return len(p), nil }
func (s fixedConn) SetReadDeadline(time.Time) error { return nil }
func (s fixedConn) Close() error                    { return nil }

// FuzzReceive checks that every message fits the limit and that the reader terminates.
func FuzzReceive(f *testing.F) {
	f.Add([]byte{message, 0, 0, 0, 2, 'h', 'i', beat, 0, 0, 0, 0, end, 0, 0, 0, 0})
	f.Add([]byte{end, 0, 0, 0, 1, 'p'})
	f.Add([]byte{beat, 0, 0, 0, 1, 0})
	f.Add([]byte{message, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, said []byte) {
		l := New(fixedConn{said: bytes.NewReader(said)}, bufio.NewReader(strings.NewReader("")), 64, Times{Beat: time.Hour, Silence: time.Hour}, nil)
		defer l.Close()
		for total := 0; ; {
			m, err := l.Receive()
			if err != nil {
				return
			}
			if total += headBytes + len(m); len(m) > 64 || total > len(said) {
				t.Fatalf("a message of %d bytes out of %d", len(m), len(said))
			}
		}
	})
}
