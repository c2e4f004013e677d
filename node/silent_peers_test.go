package node

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// mute is a listener whose connections stay open but drop all traffic while silent is set.
type mute struct {
	net.Listener
	silent *atomic.Bool
}

func (l mute) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return &muteConn{c, l.silent}, err
}

type muteConn struct {
	net.Conn
	silent *atomic.Bool
}

func (c *muteConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || !c.silent.Load() {
			return n, err
		}
	}
}

func (c *muteConn) Write(b []byte) (int, error) {
	if c.silent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// If the leader's response is lost, a read returns a retryable error and a write returns an unknown
// outcome.
func TestLostLeaderResponse(t *testing.T) {
	t.Parallel()
	var silent atomic.Bool
	c := startCluster(t, 3, func(cfg *Config) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg.PeerListener, cfg.Shards = mute{l, &silent}, 1
	})
	id := c.submit(c.nodes[0], api.TaskSpec{Action: "nobody", Target: "x"})
	lead, n := c.leaderOf(1).ID.NodeID, c.nodes[0]
	if n.NodeID() == lead {
		n = c.nodes[1]
	}
	c.eventually("the leader is known", func() error { _, err := n.Task(t.Context(), id, 0); return err })
	silent.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	read := make(chan error, 1)
	go func() {
		_, err := n.Task(ctx, id, 0)
		read <- err
	}()
	_, changed := n.Cancel(ctx, id, "it may go", "ann")
	if got := code(<-read); got != "no_leader" {
		t.Errorf("a read: %s", got)
	}
	if got := code(changed); got != "outcome_unknown" {
		t.Errorf("a change: %s", got)
	}
	silent.Store(false)
	c.eventually("it is read again", func() error { _, err := n.Task(t.Context(), id, 0); return err })
}
