package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// connected calls test with both ends of a connection from host a to host b.
func connected(t *testing.T, test func(t *testing.T, a, b *Host, near, far net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		a, b := n.NewHost(), n.NewHost()
		l := must(b.Listen("tcp", ":80"))
		test(t, a, b, must(a.Dial(t.Context(), "tcp", l.Addr().String())), must(l.Accept()))
	})
}

func TestCutHoldsOneDirectionUntilHealed(t *testing.T) {
	connected(t, func(t *testing.T, a, b *Host, near, far net.Conn) {
		a.net.Cut(a, b)
		must(far.Write([]byte("x")))
		must(near.Read(make([]byte, 1)))
		must(near.Write([]byte("held")))
		near.Close()
		far.SetReadDeadline(time.Now().Add(time.Hour))
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read across the cut: %v", err)
		}
		far.SetReadDeadline(time.Time{})
		a.net.Heal()
		if got := string(must(io.ReadAll(far))); got != "held" {
			t.Errorf("read %q after healing", got)
		}
	})
}

func TestCrashIsVisibleOnlyOverALink(t *testing.T) {
	connected(t, func(t *testing.T, a, b *Host, near, _ net.Conn) {
		b.Unplug()
		b.Crash()
		must(near.Write([]byte("x")))
		if _, err := a.Dial(t.Context(), "tcp", b.IP()+":80"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial to an unplugged host: %v", err)
		}
		b.Plug()
		if _, err := a.Dial(t.Context(), "tcp", b.IP()+":80"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial to a crashed host: %v", err)
		}
		if _, err := near.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("write to a crashed host: %v", err)
		}
	})
}

func TestLatencyKeepsOrder(t *testing.T) {
	connected(t, func(t *testing.T, a, _ *Host, near, far net.Conn) {
		start := time.Now()
		a.net.SetLatency(time.Second)
		must(near.Write([]byte("slow ")))
		a.net.SetLatency(0)
		must(near.Write([]byte("fast")))
		near.Close()
		if got := string(must(io.ReadAll(far))); got != "slow fast" || time.Since(start) != time.Second {
			t.Errorf("read %q after %v", got, time.Since(start))
		}
	})
}

func TestCutDropsDatagrams(t *testing.T) {
	connected(t, func(t *testing.T, a, b *Host, _, _ net.Conn) {
		from, to := must(a.ListenPacket("udp", ":0")), must(b.ListenPacket("udp", ":0"))
		a.net.Cut(a, b)
		must(from.WriteTo([]byte("lost"), to.LocalAddr()))
		a.net.Heal()
		must(from.WriteTo([]byte("kept"), to.LocalAddr()))
		got := make([]byte, 4)
		if _, _, err := to.ReadFrom(got); err != nil || string(got) != "kept" {
			t.Errorf("received %q, %v", got, err)
		}
	})
}
