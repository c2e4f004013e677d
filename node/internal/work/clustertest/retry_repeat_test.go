//go:build integration

package clustertest_test

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	ledgertask "github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// losingClient returns a client that loses the response to its first POST request. It repeats the request after
// meanwhile has returned.
func losingClient(c *nodetest.Cluster, meanwhile func()) *client.Client {
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(c.URLs()[0]))(c.T()))
	proxy.Transport = c.HTTP(c.AdminToken).Transport
	var lost atomic.Bool
	address, _ := c.Mock(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || lost.Swap(true) {
			proxy.ServeHTTP(w, r)
			return
		}
		first := httptest.NewRecorder()
		proxy.ServeHTTP(first, r)
		expect(c.T(), "the status of the lost response", first.Code, http.StatusOK)
		meanwhile()
		panic(http.ErrAbortHandler)
	}))
	return c.Client(client.Config{URLs: []string{address}, OnlyURLs: true})
}

func TestRepeatedRetrySucceedsAndChangesNothing(t *testing.T) {
	for name, run := range map[string]func(*testing.T, *nodetest.Cluster, holder){
		"the task runs": func(t *testing.T, c *nodetest.Cluster, h holder) {
			h.fail("no")
			cl := losingClient(c, func() { c.Lease(h.agent) })
			must(cl.Retry(t.Context(), h.TaskID))(t)
		},
		"the task has failed again": func(t *testing.T, c *nodetest.Cluster, h holder) {
			h.fail("no")
			cl := losingClient(c, func() { take(c, h.agent, "run:job").fail("again") })
			expect(t, "the state", must(cl.ForceRetry(t.Context(), h.TaskID))(t).State, "failed")
			expect(t, "the state after a new retry", must(cl.ForceRetry(t.Context(), h.TaskID))(t).State, "ready")
		},
		"the step is deleted": func(t *testing.T, c *nodetest.Cluster, h holder) {
			h.save(value("draft", "1"))
			h.fail("no")
			must(losingClient(c, func() {}).RetryFrom(t.Context(), h.TaskID, "draft"))(t)
		},
		"the step has run again": func(t *testing.T, c *nodetest.Cluster, h holder) {
			h.save(value("draft", "1"))
			h.fail("no")
			cl := losingClient(c, func() {
				again := take(c, h.agent, "run:job")
				again.save(value("draft", "2"))
				again.fail("again")
			})
			must(cl.RetryFrom(t.Context(), h.TaskID, "draft"))(t)
			expect(t, "the draft", string(h.steps()["draft"].Value), "2")
		},
		"the workflow has failed again": func(t *testing.T, c *nodetest.Cluster, h holder) {
			inner := h.enter("order", "1")
			inner.fail("no")
			h.await("order")
			h.fail("no")
			cl := losingClient(c, func() { take(c, h.agent, "run:job").fail("again") })
			must(cl.Retry(t.Context(), inner.TaskID))(t)
			expect(t, "the workflow", c.Task(h.TaskID).State, "failed")
		},
		"the rollback has finished": func(t *testing.T, c *nodetest.Cluster, h holder) {
			h.save(undo("hotel"), value("hotel", "1"))
			h.fail("no")
			take(c, "undoer", "undo:it").fail("no")
			c.Advance(time.Second)
			cl := losingClient(c, func() { h.expectUndos("hotel") })
			must(cl.Retry(t.Context(), h.TaskID))(t)
			expect(t, "the workflow", c.Task(h.TaskID).State, "rolled_back")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
				run(t, c, start(c))
				c.VerifyLedgers()
			})
		})
	}
}

func TestTaskRemembersItsNewestRetriesAfterARestart(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.fail("no")
		retry := func(key int) string {
			var got api.Task
			status := c.Nodes[key%len(c.Nodes)].FetchJSON("POST", "/v1/tasks/"+h.TaskID+"/retry", "{}", &got, "Idempotency-Key", fmt.Sprint(key))
			expect(t, "the status", status, http.StatusOK)
			return got.State
		}
		for key := range ledgertask.MaxRetryRequests + 1 {
			expect(t, "the state after a new key", retry(key), "ready")
			h.cancel()
		}
		c.RestartAll()
		expect(t, "the state after the oldest remembered key", retry(1), "cancelled")
		expect(t, "the state after a forgotten key", retry(0), "ready")
	})
}

// A node may stop after the task has stored a request, and before its undo task or workflow is retried.
func TestRepeatedRetryFinishesAnInterruptedOne(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		inner := h.enter("order", "1")
		inner.fail("no")
		h.await("order")
		h.fail("no")
		id := must(ledger.ParseTaskID(inner.TaskID))(t)
		sum := sha256.Sum256([]byte(inner.TaskID + ` "k" "" false`)) // nodes of all releases must derive the same key
		request := ledgertask.RetryRequest{Key: binary.BigEndian.Uint64(sum[:]), Next: must(ledger.ParseTaskID(h.TaskID))(t), ForChild: true}
		command := &ledgertask.RetryOnce{ID: id, Request: request, Command: &ledgertask.Retry{ID: id}}
		for _, isDuplicate := range []bool{false, true} {
			o := c.Nodes[0].Router().Do(t.Context(), id.Shard(), []ledger.Command{command})[0].Outcome
			expect(t, "the command's outcome", o.Code, ledger.OK)
			expect(t, "whether it is a replay", o.Replayed, isDuplicate)
		}
		status, _ := c.Nodes[0].Fetch("POST", "/v1/tasks/"+inner.TaskID+"/retry", c.AdminToken, "{}", "Idempotency-Key", "k")
		expect(t, "the status", status, http.StatusOK)
		expect(t, "the workflow", c.Task(h.TaskID).State, "ready")
	})
}

func TestRetryIgnoresItsKeyBeforeFormat8(t *testing.T) {
	options := nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format7 }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.fail("no")
		c.ExpectCode("bad_state", nodetest.Err(losingClient(c, func() {}).Retry(t.Context(), h.TaskID)))
		expect(t, "the state", c.Task(h.TaskID).State, "ready")
	})
}

// The command of an interrupted request may be applied at any moment of its repetition, as after a change of leader.
func TestRepeatedRetryFinishesOneThatArrivesMeanwhile(t *testing.T) {
	const latency = time.Millisecond
	nodetest.Run(t, nodetest.Options{Shards: 1, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		for delay := time.Duration(0); delay < 10*latency; delay += latency / 2 {
			h := start(c)
			inner := h.enter("order", "1")
			inner.fail("no")
			h.await("order")
			h.fail("no")
			id := must(ledger.ParseTaskID(inner.TaskID))(t)
			sum := sha256.Sum256([]byte(inner.TaskID + ` "k" "" false`))
			request := ledgertask.RetryRequest{Key: binary.BigEndian.Uint64(sum[:]), Next: must(ledger.ParseTaskID(h.TaskID))(t), ForChild: true}
			command := &ledgertask.RetryOnce{ID: id, Request: request, Command: &ledgertask.Retry{ID: id}}
			leader := c.Leader(1).Router()
			var first sync.WaitGroup
			first.Go(func() {
				time.Sleep(delay) // in virtual time, to hit each moment of the request
				leader.Do(t.Context(), id.Shard(), []ledger.Command{command})
			})
			status, _ := c.Follower(1).Fetch("POST", "/v1/tasks/"+inner.TaskID+"/retry", c.AdminToken, "{}", "Idempotency-Key", "k")
			first.Wait()
			expect(t, "the status", status, http.StatusOK)
			expect(t, fmt.Sprint("the workflow after a delay of ", delay), c.Task(h.TaskID).State, "ready")
			for _, id := range []string{h.TaskID, inner.TaskID} {
				_, _ = c.Admin.Cancel(t.Context(), id, "") // the workflow's cancellation may have ended the child
			}
		}
	})
}
