//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const completed = `end completed {"ok":true}`

// Two of the five nodes have no replica. No reader waits for a timer.
func TestEveryNodeStreamsAtOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Latency: 100 * time.Microsecond}, func(t *testing.T, c *nodetest.Cluster) {
		awaitThreeReplicas(c)
		h := hold(c)
		h.send("draft", "Hello")
		var readers []*reader
		for _, n := range c.Nodes {
			readers = append(readers, h.follow(h.only(n), ""))
			readers[len(readers)-1].expect("text draft Hello")
		}
		all := func(act func(), events ...string) {
			t.Helper()
			c.Advance(time.Second)
			began := time.Now()
			act()
			for _, r := range readers {
				r.expect(events...)
			}
			if took := time.Since(began); took > 10*time.Millisecond {
				t.Errorf("%q took %v", events, took)
			}
		}
		all(func() { h.send("draft", ",\r\n\ndata: wörld 🙂") }, "text draft ,\r\n\ndata: wörld 🙂")
		all(func() { h.save("draft", h.sent["draft"]+"!") }, "text draft !", "step draft")
		all(func() { h.step(api.StepRequest{Name: "angle", Question: &api.Question{Text: "Which?"}}) }, "question angle")
		all(h.complete, completed, "closed <nil>")

		h.follow(c.Admin, "").expect("text draft "+h.sent["draft"]+"!", "step draft", "question angle", completed)
		if resp := h.open("GET", c.Nodes[0].URL+"/v1/tasks/"+h.id+"/stream?after="+readers[0].last.ID); resp.StatusCode != http.StatusNoContent {
			t.Errorf("after the end: %s", resp.Status)
		}
		if log, err := c.Admin.Log(t.Context(), h.id, "", 0); err != nil || len(log.Attempts) > 0 {
			t.Errorf("the plain log has %+v, %v", log, err)
		}
	})
}

// Every node is killed in turn. The holder never has to resend, and readers lose and repeat nothing.
func TestStreamSurvivesKills(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		r := h.follow(c.Client(client.Config{}), "")
		for i := range 6 {
			n := c.Nodes[i%3]
			if i >= 3 {
				n = c.Leader(1)
			}
			h.send("draft", fmt.Sprint("before", i))
			n.Kill()
			late := h.follow(c.Client(client.Config{}), "")
			late.expectText("draft", h.sent["draft"])
			late.stop()
			h.send("draft", "äfter")
			r.expectText("draft", fmt.Sprint("before", i, "äfter"))
			n.Restart()
			c.AwaitReady()
			restarted := h.follow(h.only(n), "")
			restarted.expectText("draft", h.sent["draft"])
			restarted.stop()
		}

		c.RestartAll() // now the text is lost, and the holder is told to resend it
		kept, err := c.Admin.AppendLog(t.Context(), h.id, h.piece("draft", len(h.sent["draft"]), "."))
		if err != nil || kept.Next != 0 {
			t.Fatalf("%+v, %v", kept, err)
		}
		text := h.sent["draft"]
		clear(h.sent)
		h.send("draft", text[:6])
		h.send("draft", text[6:]+".")
		r.expect("text draft .")
	})
}

func TestCutOffNodeEndsItsStreams(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h, cut := hold(c), c.Follower(1)
		c.Eventually("the addresses that the reader will discover", func() error {
			if addrs := cut.Router().APIAddrs(); len(addrs) < len(c.Nodes) {
				return fmt.Errorf("%s knows only %v", cut.ID, addrs)
			}
			return nil
		})
		r := h.follow(c.ClientOf(cut), "")
		h.send("draft", "one")
		r.expect("text draft one")
		c.Partition(cut)
		h.send("draft", "two")
		r.expect("text draft two")
		// An EventSource would give up on the status 503.
		resp := h.open("GET", cut.URL+"/v1/tasks/"+h.id+"/stream", "Accept", "text/event-stream", "Cache-Control", "no-cache")
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK || !strings.Contains(string(body), ": closed: ") {
			t.Errorf("%s: %s", resp.Status, body)
		}
	})
}

func TestResetWhenAStepRunsAgain(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		r := h.follow(c.Admin, "")
		h.send("draft", "same")
		r.expect("text draft same")
		away := r.last.ID
		h.run, h.sent["draft"] = 1, ""
		h.send("draft", "same")
		r.expect("reset draft", "text draft same")

		h.settle(api.Settlement{Verdict: api.VerdictFail, Error: "crashed"})
		stale := h.piece("draft", 4, "zombie")
		h.nextAttempt()
		c.ExpectCode("stale_lease", nodetest.Err(c.Admin.AppendLog(t.Context(), h.id, stale)))
		h.send("draft", "same again")
		r.expect("reset draft", "text draft same again")
		h.follow(h.only(c.Follower(1)), away).expect("reset draft", "text draft same again")
		h.follow(c.Admin, "").expect("text draft same again")
		h.save("draft", "same again")
		r.expect("step draft")
		h.follow(h.only(c.Leader(1)), away).expect("reset draft", "text draft same again", "step draft")

		h.send("title", "half")
		r.expect("text title half")
		h.step(api.StepRequest{Name: "title", Error: "no"})
		c.ExpectCode("", nodetest.Err(c.Admin.Cancel(t.Context(), h.id, "enough")))
		r.expect("reset title", "step title")
		if got := r.next(); !strings.HasPrefix(got, "end cancelled") {
			t.Fatal(got)
		}
		if status, body := c.Post("/v1/tasks/"+h.id+"/retry", `{"from_step":"draft"}`); status != http.StatusOK {
			t.Fatal(body)
		}
		h.nextAttempt()
		h.send("draft", "redo")
		h.follow(c.Admin, r.last.ID).expect("reset draft", "text draft redo")
		h.follow(c.Admin, "").expect("text draft redo")
	})
}

// A replica that has not applied a retry still has the text of the deleted steps, and offers it to the others.
func TestLaggingReplicaRevivesNoText(t *testing.T) {
	nodetest.Run(t, nodetest.Options{DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		h := hold(c)
		h.save("draft", "first")
		h.send("title", "half")
		h.step(api.StepRequest{Name: "title", Error: "no"})
		c.Advance(time.Second)
		leader := c.Leader(1)
		lagging := c.Running(leader, c.Nodes[0])[0] // the holder's requests go to the first node
		lagging.StallLog(2 * time.Second)
		c.ExpectCode("", nodetest.Err(c.Admin.Cancel(t.Context(), h.id, "enough")))
		if status, body := c.Post("/v1/tasks/"+h.id+"/retry", `{"from_step":"draft"}`); status != http.StatusOK {
			t.Fatal(body)
		}
		h.nextAttempt()
		r := h.follow(h.only(leader), "")
		c.Advance(100 * time.Millisecond)
		if !lagging.LogStalled() {
			t.Fatal("the replica has caught up before the read")
		}
		h.send("draft", "redo")
		r.expect("text draft redo")
	})
}

func TestReaderResumesAfterAContinuation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		r := h.follow(c.Admin, "")
		h.send("reply", "one")
		r.expect("text reply one")
		r.stop()
		c.Advance(time.Second)
		h.send("reply", " two")
		h.save("reply", "one two")
		c.ExpectCode("", nodetest.Err(c.Admin.Continue(t.Context(), h.id, api.ContinueRequest{AgentID: "a", Epoch: h.lease.Epoch, Input: []byte("1")})))
		h.follow(c.Admin, r.last.ID).expect("text reply  two")
	})
}

// A retry deletes no step from before a continuation, so that step's text stays valid.
func TestReaderResumesAfterAContinuationAndARetry(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		r := h.follow(c.Admin, "")
		h.send("reply", "one")
		r.expect("text reply one")
		r.stop()
		c.Advance(time.Second)
		h.send("reply", " two")
		h.save("reply", "one two")
		c.ExpectCode("", nodetest.Err(c.Admin.Continue(t.Context(), h.id, api.ContinueRequest{AgentID: "a", Epoch: h.lease.Epoch, Input: []byte("1")})))
		h.nextAttempt()
		h.save("plan", "first")
		h.step(api.StepRequest{Name: "angle", Question: &api.Question{Text: "Which?"}})
		c.ExpectCode("", nodetest.Err(c.Admin.Suspend(t.Context(), h.id, api.SuspendRequest{AgentID: "a", Epoch: h.lease.Epoch, Names: []string{"angle"}, Need: 1})))
		if status, body := c.Post("/v1/tasks/"+h.id+"/retry", `{"from_step":"plan"}`); status != http.StatusOK {
			t.Fatal(body)
		}
		c.Advance(time.Second)
		h.follow(c.Admin, r.last.ID).expect("text reply  two")
	})
}

// The handler has abandoned the stream inside a step that the retry keeps, so nothing writes its text again.
func TestRetryOfAWaitingTaskKeepsUnsavedText(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		h.send("abandoned", "half")
		h.step(api.StepRequest{Name: "draft", Value: []byte("1")})
		h.step(api.StepRequest{Name: "plan", Value: []byte("2")})
		h.step(api.StepRequest{Name: "angle", Question: &api.Question{Text: "Which?"}})
		c.ExpectCode("", nodetest.Err(c.Admin.Suspend(t.Context(), h.id, api.SuspendRequest{AgentID: "a", Epoch: h.lease.Epoch, Names: []string{"angle"}, Need: 1})))
		if status, body := c.Post("/v1/tasks/"+h.id+"/retry", `{"from_step":"plan"}`); status != http.StatusOK {
			t.Fatal(body)
		}
		c.Advance(time.Second)
		h.follow(c.Admin, "").expect("step draft", "text abandoned half")
	})
}

// A reader that never reads delays neither the holder nor another reader of a text of the largest size.
func TestLongStreamAndStalledReader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		h.open("GET", c.Leader(1).URL+"/v1/tasks/"+h.id+"/stream")
		r, began := h.follow(h.only(c.Leader(1)), ""), time.Now()
		chunk := "x" + strings.Repeat("語", 34_900)
		for range 10 {
			h.send("draft", chunk)
			r.expectText("draft", chunk)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("took %v", took)
		}
		h.follow(h.only(c.Follower(1)), "").expectText("draft", h.sent["draft"])
		c.ExpectCode("step_too_large", nodetest.Err(c.Admin.AppendLog(t.Context(), h.id, h.piece("draft", len(h.sent["draft"]), chunk))))
		h.save("draft", h.sent["draft"])
		h.complete()
		r.expect("step draft", completed)
		c.RestartAll()
		late := h.follow(c.Admin, "")
		late.expectText("draft", h.sent["draft"])
		late.expect("step draft", completed)
	})
}

func TestBadStreamInput(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		h.run = 1
		h.send("draft", "né")
		post := func(code, fields string) {
			t.Helper()
			status, body := c.Post("/v1/tasks/"+h.id+"/logs", fmt.Sprintf(`{"agent_id":"a","epoch":%d,%s}`, h.lease.Epoch, fields))
			if code == "" && status != http.StatusOK || !strings.Contains(body, code) {
				t.Errorf("%s: %d %s, want %q", fields, status, body, code)
			}
		}
		post("different text", `"step":"draft","run":1,"offset":0,"text":"no"`)
		post("different text", `"step":"draft","run":1,"offset":2,"text":"é"`)
		post("later run", `"step":"draft","offset":0,"text":"x"`)
		post("bad_parameter", `"step":"draft","run":-1,"text":"x"`)
		post("bad_parameter", `"step":"draft","run":1,"offset":-1,"text":"x"`)
		post("step_too_large", `"step":"draft","run":2,"offset":9223372036854775807,"text":"x"`)
		post("needs a step", `"run":1,"text":"x"`)
		post("invalid_step", `"step":"a\nb","text":"x"`)
		post(`"next":3`, `"step":"draft","run":1,"offset":9,"text":"gap"`)
		post(`"next":4`, `"step":"draft","run":1,"offset":1,"text":"ée"`)
		post(`"next":5`, `"step":"draft","run":1,"text":"!"`)
		h.follow(c.Admin, "").expect("text draft née!")
		h.follow(c.Admin, "nonsense").expect("closed bad_parameter")

		for i := 1; i < api.MaxOpenStreams; i++ {
			h.send(fmt.Sprint(i), "x")
		}
		post("too_many_open_streams", `"step":"more","text":"x"`)
		h.save("draft", "née!")
		post("", `"step":"more","text":"x"`)
		h.complete()
		post("stale_lease", `"step":"more","text":"x"`)
	})
}

func TestEraseEndsAccessToText(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		h.send("saved", "secret")
		h.save("saved", "secret")
		h.send("unsaved", "secret")
		h.complete()
		h.follow(c.Admin, "").expect("text saved secret", "step saved", "text unsaved secret", completed)
		c.ExpectCode("", nodetest.Err(c.Admin.Erase(t.Context(), h.id, "asked")))
		for _, n := range c.Nodes {
			if _, body := n.Fetch("GET", "/v1/tasks/"+h.id+"/stream", "", ""); strings.Contains(body, "secret") || !strings.Contains(body, "event: end") {
				t.Errorf("%s: %s", n.ID, body)
			}
		}
	})
}

func TestPlainLogWakesItsReaders(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		woken := make(chan time.Time, len(c.Nodes))
		for _, n := range c.Nodes {
			c.Go(func(ctx context.Context) {
				if log, err := n.Log(ctx, h.id, "", time.Minute); err != nil || len(log.Attempts) != 1 {
					t.Errorf("%+v, %v", log, err)
				}
				woken <- time.Now()
			})
		}
		c.Advance(1100 * time.Millisecond)
		began := time.Now()
		c.ExpectCode("", nodetest.Err(c.Admin.AppendLog(t.Context(), h.id, h.piece("", 0, "line\n"))))
		for range c.Nodes {
			if took := (<-woken).Sub(began); took > 10*time.Millisecond {
				t.Errorf("a reader waited %v", took)
			}
		}
	})
}
