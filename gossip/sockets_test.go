package gossip

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"
)

// boundSockets returns a listener and a packet connection on the same address.
func boundSockets(t *testing.T) (net.Listener, net.PacketConn) { return boundSocketsOn(t, "127.0.0.1") }

func boundSocketsOn(t *testing.T, host string) (net.Listener, net.PacketConn) {
	t.Helper()
	for range 20 {
		l, err := net.Listen("tcp4", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		p, err := net.ListenPacket("udp4", l.Addr().String())
		if err == nil {
			return l, p
		}
		_ = l.Close() // the UDP port is taken
	}
	t.Fatal("no port is free for both TCP and UDP")
	return nil, nil
}

// Nodes with caller-provided sockets and nodes with their own discover each other. Closing a node
// closes the provided sockets.
func TestCallerProvidedSockets(t *testing.T) {
	l, p := boundSockets(t)
	a := start(t, "a", func(c *Config) { c.Listener, c.PacketConn, c.BindAddr = l, p, "" })
	if a.Addr() != l.Addr().String() {
		t.Errorf("the node's address is %s, want %s", a.Addr(), l.Addr())
	}
	b := start(t, "b", seeds(a.Addr()))
	l2, p2 := boundSockets(t)
	c := start(t, "c", func(c *Config) { c.Listener, c.PacketConn, c.Seeds = l2, p2, []string{b.Addr()} })
	for _, v := range []*testNode{a, b, c} {
		v.sees(t, "a", "b", "c")
	}
	if err := b.SetMeta(Meta{RaftID: 7, APIAddr: "b:1"}); err != nil {
		t.Fatal(err)
	}
	c.until(t, "sees news", func(ms []Member) bool { return len(ms) == 3 && ms[1].Meta.RaftID == 7 })
	if err := a.Close(); err != nil {
		t.Error(err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener was left open: %v", err)
	}
	if _, _, err := p.ReadFrom(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the packet connection was left open: %v", err)
	}
}

func TestInvalidCallerSocketsAreRejected(t *testing.T) {
	l, p := boundSockets(t)
	l2, p2 := boundSockets(t)
	for _, x := range []struct {
		l    net.Listener
		p    net.PacketConn
		want string
	}{{l, nil, "or neither"}, {nil, p, "or neither"}, {l, p2, "must use the same address"}} {
		g, err := Open(Config{Cluster: "test", NodeID: "x", BindAddr: "127.0.0.1:0", Listener: x.l, PacketConn: x.p, Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			_ = g.Close()
		}
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("want %q: %v", x.want, err)
		}
	}
	for _, c := range []interface{ Close() error }{l, p, l2, p2} {
		_ = c.Close() // may already be closed
	}
}

// Unread datagrams are dropped without blocking the receiver or Shutdown.
func TestUnreadPacketsAreDropped(t *testing.T) {
	l, p := boundSockets(t)
	s := newSockets(l, p, "test", nil)
	s.start()
	out, err := net.Dial("udp", p.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	for len(s.packets) < maxPackets {
		if _, err := out.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		_, _ = out.Write([]byte("more")) // to be dropped
	}
	in, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	done := make(chan error, 1)
	go func() { done <- s.Shutdown() }()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(60 * time.Second):
		t.Fatal("shutdown hangs")
	}
}
