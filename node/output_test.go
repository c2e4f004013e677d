package node

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A task's log can be read on every node, even after the node that received it has stopped. Only
// the holder can append, and Erase deletes the log.
func TestTaskLog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	told := c.nodes[0]
	c.register(told, "a", "x:y")
	id := c.submit(told, api.TaskSpec{Action: "x", Target: "y"})
	l := c.lease(told, "a", 20)
	tell := func(n *Node, p api.LogPiece) int64 {
		t.Helper()
		p.AgentID, p.Epoch = "a", l.Epoch
		kept, err := n.AppendLog(t.Context(), id, p)
		if err != nil {
			t.Fatal(err)
		}
		return kept.Next
	}
	tell(told, api.LogPiece{Text: "one\n"})
	c.refusesLog(id, l.Epoch)
	read := func(n *Node, after string, want string) api.TaskLog {
		t.Helper()
		got, err := n.Log(t.Context(), id, after, 20*time.Second)
		text := ""
		for _, a := range got.Attempts {
			text += a.Text
		}
		if err != nil || text != want {
			t.Fatalf("after %q: %q, want %q: %v", after, text, want, err)
		}
		return got
	}
	for _, n := range c.nodes {
		read(n, "", "one\n")
	}
	next := read(c.nodes[2], "", "one\n").Next
	var more sync.WaitGroup
	more.Go(func() { // read waits for this append
		if _, err := told.AppendLog(t.Context(), id, api.LogPiece{AgentID: "a", Epoch: l.Epoch, Offset: 4, Text: "two\n"}); err != nil {
			t.Error(err)
		}
	})
	next = read(c.nodes[2], next, "two\n").Next
	more.Wait() // the append has been replicated
	c.nodes = c.nodes[1:]
	if err := told.Close(); err != nil {
		t.Error(err)
	}
	for _, n := range c.nodes {
		read(n, "", "one\ntwo\n")
	}
	tell(c.nodes[0], api.LogPiece{Text: "one\ntwo\nthree\n", Last: true})
	if v := c.settle(c.nodes[0], "a", l, "complete"); v.Error != nil {
		t.Fatal(v.Error)
	}
	if got := read(c.nodes[1], next, "three\n"); !got.Ended {
		t.Error("the end is not told")
	}
	if _, err := c.nodes[1].Erase(t.Context(), id, "me", "asked"); err != nil {
		t.Fatal(err)
	}
	c.eventually("erased everywhere", func() error {
		for _, n := range c.nodes {
			if got, err := n.Log(t.Context(), id, "", 0); err != nil || len(got.Attempts) > 0 {
				return errors.Join(errors.New("still there"), err)
			}
		}
		return nil
	})
}

// refusesLog checks that appends with a stale epoch or too much text are rejected.
func (c *testCluster) refusesLog(id string, epoch uint64) {
	c.t.Helper()
	for what, p := range map[string]api.LogPiece{"stale_lease": {AgentID: "a", Epoch: epoch + 1, Text: "x"}, "log_piece_too_large": {AgentID: "a", Epoch: epoch, Text: strings.Repeat("x", api.MaxLogBytes+1)}} {
		var e *api.Error
		if _, err := c.nodes[1].AppendLog(c.t.Context(), id, p); !errors.As(err, &e) || e.Code != what {
			c.t.Errorf("%v, want %s", err, what)
		}
	}
}
