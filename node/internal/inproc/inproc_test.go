package inproc

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestBufferDeadlinesAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Listen()
		go func() {
			c, _ := l.Dial(t.Context())
			defer c.Close()
			c.SetDeadline(time.Now().Add(time.Second))
			if n, err := c.Write(make([]byte, 2*bufferBytes)); n != bufferBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("write without a reader: %d, %v; want one buffer and a timeout", n, err)
			}
			c.SetDeadline(time.Time{})
			time.AfterFunc(time.Second, func() { c.SetReadDeadline(time.Now()) })
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("interrupted read: %v; want a timeout", err)
			}
			c.Write(make([]byte, 2*bufferBytes))
		}()
		c, _ := l.Accept()
		time.Sleep(time.Minute) // virtual time: both deadlines pass
		if b, err := io.ReadAll(c); len(b) != 3*bufferBytes || err != nil {
			t.Errorf("read %d bytes, %v; want three buffers", len(b), err)
		}
		if _, err := c.Write([]byte{1}); err == nil {
			t.Error("a write to a closed peer succeeded")
		}
		l.Close()
		if _, err := l.Dial(t.Context()); !errors.Is(err, net.ErrClosed) {
			t.Errorf("dial after Close: %v", err)
		}
	})
}
