//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A task's log can be read on every node, even after the node that received it has stopped. Only
// the holder can append, and Erase deletes the log.
func TestTaskLog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		first := c.Nodes[0]
		first.MustRegister("a", "x:y")
		id := first.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		l := first.MustLease("a")
		appendLog := func(n *nodetest.Node, p api.LogPiece) int64 {
			t.Helper()
			p.AgentID, p.Epoch = "a", l.Epoch
			kept, err := n.AppendLog(t.Context(), id, p)
			if err != nil {
				t.Fatal(err)
			}
			return kept.Next
		}
		appendLog(first, api.LogPiece{Text: "one\n"})
		checkInvalidLogAppends(c, id, l.Epoch)
		read := func(n *nodetest.Node, after string, want string) api.TaskLog {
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
		for _, n := range c.Running() {
			read(n, "", "one\n")
		}
		next := read(c.Nodes[2], "", "one\n").Next
		var more sync.WaitGroup
		more.Go(func() { // read waits for this append
			if _, err := first.AppendLog(t.Context(), id, api.LogPiece{AgentID: "a", Epoch: l.Epoch, Offset: 4, Text: "two\n"}); err != nil {
				t.Error(err)
			}
		})
		next = read(c.Nodes[2], next, "two\n").Next
		more.Wait() // the append has been replicated

		first.Stop()
		for _, n := range c.Running() {
			read(n, "", "one\ntwo\n")
		}
		appendLog(c.Nodes[2], api.LogPiece{Text: "one\ntwo\nthree\n", Last: true})
		if v := c.Nodes[2].MustSettle("a", l, "complete"); v.Error != nil {
			t.Fatal(v.Error)
		}
		if got := read(c.Nodes[1], next, "three\n"); !got.Ended {
			t.Error("the log is not marked as ended")
		}
		if _, err := c.Nodes[1].Erase(t.Context(), id, "me", "asked"); err != nil {
			t.Fatal(err)
		}
		c.Eventually("erased everywhere", func() error {
			for _, n := range c.Running() {
				if got, err := n.Log(t.Context(), id, "", 0); err != nil || len(got.Attempts) > 0 {
					return errors.Join(errors.New("still there"), err)
				}
			}
			return nil
		})
	})
}

// A chunk without an offset is appended, at whichever node it arrives. A chunk with an offset may
// repeat stored text, but not contradict it.
func TestLogChunksWithoutOffsets(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "x:y")
		id := c.Submit(api.TaskSpec{Action: "x", Target: "y"})
		epoch := c.Lease("a").Epoch
		post := func(node int, fields string, want int) {
			t.Helper()
			body := fmt.Sprintf(`{"agent_id":"a","epoch":%d,%s}`, epoch, fields)
			if status, response := c.Nodes[node].Fetch("POST", "/v1/tasks/"+id+"/logs", "", body, "Content-Type", "application/json"); status != want {
				t.Fatalf("%s: status %d, want %d: %s", fields, status, want, response)
			}
		}
		for i, text := range []string{"ha", "ha", " brave", " wonderful", " world"} {
			post(2*i%3, `"text":"`+text+`"`, 200)
		}
		post(2, `"offset":0,"text":"haha"`, 200)
		post(2, `"offset":0,"text":"hoho"`, 400)
		log, err := c.Nodes[0].Log(t.Context(), id, "", 0)
		if err != nil || len(log.Attempts) != 1 || log.Attempts[0].Text != "haha brave wonderful world" {
			t.Fatalf("log %+v, error %v", log, err)
		}
	})
}

// checkInvalidLogAppends checks that appends with a stale epoch or too much text are rejected.
func checkInvalidLogAppends(c *nodetest.Cluster, id string, epoch uint64) {
	c.T().Helper()
	for what, p := range map[string]api.LogPiece{"stale_lease": {AgentID: "a", Epoch: epoch + 1, Text: "x"}, "log_piece_too_large": {AgentID: "a", Epoch: epoch, Text: strings.Repeat("x", api.MaxLogBytes+1)}} {
		var e *api.Error
		if _, err := c.Nodes[1].AppendLog(c.T().Context(), id, p); !errors.As(err, &e) || e.Code != what {
			c.T().Errorf("%v, want %s", err, what)
		}
	}
}
