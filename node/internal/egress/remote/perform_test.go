package remote

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

const (
	paid      = `{"result":{"message":{"parts":[{"text":"paid"}]}}}`
	started   = `{"result":{"task":{"id":"r","status":{"state":"TASK_STATE_WORKING"}}}}`
	finished  = `{"result":{"id":"r","status":{"state":"TASK_STATE_COMPLETED","timestamp":"noon"},"artifacts":[{"parts":[{"data":7}]}]}}`
	listsNone = `{"result":{"tasks":[]}}`
	listsIt   = `{"result":{"tasks":[null,{"id":"r","contextId":"quorate-t-0","status":{"state":"TASK_STATE_COMPLETED"}}]}}`
	forgotten = `{"error":{"code":-32001}}`
	sentOnly  = `{"n":0,"sent":true}`
	sentTask  = `{"n":0,"sent":true,"task":"r"}`
)

func inState(state, parts string) string {
	return fmt.Sprintf(`{"result":{"id":"r","status":{"state":"TASK_STATE_%s","message":{"parts":[%s]}}}}`, state, parts)
}

var (
	byPerson = api.TaskSpec{Guarantee: "exactly_once", Verify: json.RawMessage(`{"person":"operator"}`)}
	byHook   = api.TaskSpec{Guarantee: "exactly_once", Verify: json.RawMessage(`{"action":"check"}`)}
	timed    = api.TaskSpec{Guarantee: "exactly_once", Verify: byHook.Verify, AttemptTimeoutSeconds: 300}
	large    = `{"text":"` + strings.Repeat(`\u0001`, 5000) + `"}`
)

var attemptCases = map[string]struct {
	spec            api.TaskSpec
	send, list, get string
	down            bool
	own, earlier    string // the checkpoint of this attempt, or of an earlier one
	want            string
	sent, cancelled int
}{
	"slow message":         {spec: byHook, send: "17m " + paid, want: `complete "paid"`, sent: 1},
	"odd status messages":  {send: started, get: inState("INPUT_REQUIRED", `{"data":{}}`) + "|" + inState("WORKING", ``) + "|" + inState("WORKING", `null,`+large) + "|" + finished, want: "complete 7", sent: 1},
	"text and data":        {send: started, get: inState("COMPLETED", `{"text":"a"},{"data":1}`), want: `complete {"artifacts":[{"artifactId":"message","parts":[{"text":"a"},{"data":1}]}]}`, sent: 1},
	"failed":               {send: started, get: inState("FAILED", `{"data":1}`), want: "fail 1", sent: 1},
	"rejected task":        {send: started, get: inState("REJECTED", ``), want: "fail no_retry", sent: 1},
	"rejected request":     {spec: byHook, send: `{"error":{"code":-32602}}`, want: "fail no_retry", sent: 1},
	"rejected context ID":  {spec: byHook, send: `{"error":{"code":-32602,"message":"unknown contextId"}}|` + paid, want: `complete "paid"`, sent: 2},
	"rejected any context": {spec: byHook, send: `{"error":{"code":-32602,"message":"context too long"}}`, want: "fail no_retry", sent: 2},
	"rate limited":         {spec: byHook, send: "429 try again in 20s", want: "release not_done may_act=20", sent: 1},
	"rate limited copy":    {send: "|429 x", list: listsNone, want: "release may_act=1", sent: 2},
	"rate limited polls":   {spec: byPerson, send: started, get: strings.Repeat("429 x|", 2*pollTries) + finished, want: "complete 7", sent: 1},
	"unpaid account":       {spec: byHook, send: "429 insufficient_quota", want: "fail not_done may_act=1", sent: 1},
	"never connected":      {spec: byHook, down: true, want: "fail not_done"},
	"panic":                {spec: byPerson, send: started, get: inState("WORKING", `{"text":"explode"}`), want: "unknown", sent: 1, cancelled: 1},

	"lost response, task listed":   {spec: byHook, list: listsNone + "|" + listsIt, get: finished, want: "complete 7", sent: 1},
	"lost response, none listed":   {spec: byHook, list: listsNone, want: "unknown may_act=60", sent: 1},
	"lost response, time limit":    {spec: timed, list: listsNone, want: "unknown may_act=299", sent: 1},
	"lost response, others listed": {spec: byPerson, list: strings.Replace(listsIt, "t-0", "u-0", 1), get: finished, want: "unknown", sent: 1},
	"lost response, at least once": {send: "|" + paid, list: listsNone, want: `complete "paid"`, sent: 2},
	"lost response, best effort":   {spec: api.TaskSpec{Guarantee: "best_effort"}, list: listsNone, want: "fail", sent: 1},
	"no response":                  {spec: byPerson, send: "2h " + paid, want: "unknown", sent: 1},
	"no response in time":          {spec: timed, send: "6m " + paid, want: "unknown may_act=10", sent: 1},
	"not finished in time":         {spec: timed, send: started, get: inState("WORKING", ``), want: "unknown may_act=10", sent: 1, cancelled: 1},

	"long outage, hook":     {spec: byHook, send: started, get: strings.Repeat("|401 x|", pollTries) + finished, want: "complete 7", sent: 1},
	"long outage, person":   {spec: byPerson, send: started, want: "unknown", sent: 1},
	"another task returned": {spec: byPerson, send: started, get: strings.Replace(finished, `"r"`, `"x"`, 1), want: "unknown", sent: 1},
	"agent restarted":       {send: started, get: forgotten, want: "fail", sent: 1},
	"agent restarted, once": {spec: byHook, send: started, get: forgotten, want: "unknown may_act=60", sent: 1},

	"result refused":         {send: started, get: inState("COMPLETED", large), want: "fail no_retry", sent: 1},
	"result refused, once":   {spec: byHook, send: started, get: inState("COMPLETED", large), want: "unknown no_retry", sent: 1},
	"failure result refused": {send: started, get: inState("FAILED", large), want: "fail", sent: 1},

	"takeover of a task":       {spec: byHook, own: sentTask, get: finished, want: "complete 7"},
	"takeover of a send":       {spec: byPerson, own: sentOnly, list: listsNone, want: "unknown"},
	"takeover after a failure": {spec: byHook, own: `{"n":1}`, want: "fail"},
	"retry on evidence":        {spec: byHook, earlier: sentOnly, list: listsNone, send: paid, want: `complete "paid"`, sent: 1},
	"retry finds the task":     {spec: byHook, earlier: sentOnly, list: listsIt, get: inState("WORKING", ``) + "|" + finished, want: "complete 7"},
	"retry verifies again":     {spec: byHook, earlier: sentTask, get: inState("CANCELED", ``), want: "release"},
	"retry after a cancel":     {earlier: sentTask, get: inState("CANCELED", ``), send: paid, want: `complete "paid"`, sent: 1},
}

func TestAttemptOutcomes(t *testing.T) {
	for name, x := range attemptCases {
		t.Run(name, func(t *testing.T) {
			if name == "panic" {
				contain.Expect(t)
			}
			synctest.Test(t, func(t *testing.T) {
				m := &mockAgent{down: x.down, scripts: map[string]string{"SendMessage": x.send, "ListTasks": x.list, "GetTask": x.get}}
				c := newMockCluster(x.spec)
				for epoch, state := range map[uint64]string{1: x.earlier, 2: x.own} {
					if state != "" {
						c.task.Checkpoint = &api.Checkpoint{Version: 1, AgentID: "far", Epoch: epoch, State: json.RawMessage(state)}
					}
				}
				c.run(t.Context(), t.Context(), m.start(t, "far"))
				if c.outcomes() != x.want || m.count("SendMessage", 0) != x.sent || m.count("CancelTask", 0) != x.cancelled {
					t.Errorf("got %q after %v, want %q: %+v", c.outcomes(), m.calls, x.want, c.settled)
				}
			})
		})
	}
}

var ambiguousResponses = []string{``, `<html>`, `null`, `[]`, `{"result":null}`, `{"result":{}}`, `{"result":{"task":{}}}`, `{"result":{"message":{}}}`,
	`{"result":{"message":{"parts":[{}]}}}`, `{"error":{}}`, `{"error":{"code":-32603}}`, `{"error":{"code":-32000}}`, `500 {"error":{"code":-32602}}`,
	`{"id":9,` + paid[1:], `{"error":{"code":-32602},` + paid[1:], paid[:20], `307 x`, `308 x`, `502 x`, `503 ` + paid}

func TestAmbiguousResponseIsNeverSentAgain(t *testing.T) {
	for _, response := range ambiguousResponses {
		synctest.Test(t, func(t *testing.T) {
			m := &mockAgent{scripts: map[string]string{"SendMessage": response, "ListTasks": listsNone}}
			c, client := newMockCluster(byPerson), m.start(t, "far")
			c.run(t.Context(), t.Context(), client)
			c.run(t.Context(), t.Context(), client) // the next leader
			if c.outcomes() != "unknown unknown" || m.count("SendMessage", 0) != 1 {
				t.Errorf("%s: %s after %v", response, c.outcomes(), m.calls)
			}
		})
	}
}

// Two nodes act for the agent at once and both lose the leadership before it responds.
func TestOnlyOneNodeSendsAndItKeepsTheResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mockAgent{scripts: map[string]string{"SendMessage": "17s " + paid, "ListTasks": listsNone}}
		c, client := newMockCluster(byPerson), m.start(t, "far")
		leading, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var nodes sync.WaitGroup
		for range 2 {
			nodes.Go(func() { c.run(t.Context(), leading, client) })
		}
		nodes.Wait()
		if c.outcomes() != `unknown complete "paid"` || m.count("SendMessage", 0) != 1 {
			t.Errorf("%s after %v", c.outcomes(), m.calls)
		}
	})
}

func TestFrozenNodeDoesNotSendLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, c := &mockAgent{scripts: map[string]string{"SendMessage": paid}}, newMockCluster(byPerson)
		c.onRenew = func() { route.Sleep(t.Context(), sendWindow+time.Second) }
		c.run(t.Context(), t.Context(), m.start(t, "far"))
		if c.outcomes() != "unknown" || m.count("SendMessage", 0) != 0 {
			t.Errorf("%s after %v", c.outcomes(), m.calls)
		}
	})
}

func TestRetryFollowsTheEffectAtAnotherRemoteAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &mockAgent{scripts: map[string]string{"GetTask": inState("WORKING", ``) + "|" + finished}}, &mockAgent{}
		c := newMockCluster(byHook)
		c.others = map[string]*Client{"first": first.start(t, "first")}
		c.task.Checkpoint = &api.Checkpoint{Version: 2, AgentID: "first", Epoch: 1, State: json.RawMessage(sentTask)}
		c.run(t.Context(), t.Context(), second.start(t, "second"))
		if c.outcomes() != "complete 7" || second.count("SendMessage", 0) != 0 {
			t.Errorf("%s after %v", c.outcomes(), second.calls)
		}
	})
}

func TestReplySurvivesErrorsAndFailovers(t *testing.T) {
	asks := func(id string) string {
		return strings.Replace(inState("INPUT_REQUIRED", `{"text":"sure?"}`), `"parts"`, `"messageId":"`+id+`","parts"`, 1)
	}
	for name, x := range map[string]struct {
		first, get string // the response to the first send, and the polls
		sent       int
	}{
		"accepted":            {started, asks("a"), 1},
		"rate limited":        {"429 try again in 20s", asks("a"), 2},
		"server error":        {"500 x", asks("a"), 2},
		"token rejected":      {"401 x", asks("a"), 2},
		"rejected":            {`{"error":{"code":-32602}}`, asks("a"), 2},
		"lost":                {"", asks("a"), 2},
		"lost, unstable IDs":  {"", asks("a") + strings.Repeat("|"+asks("b")+"|"+asks("c"), 20), 2},
		"lost, working":       {"", asks("a") + "|" + inState("WORKING", "") + "|" + asks("a"), 1},
		"lost, next question": {"", asks("a") + "|" + asks("b"), 1},
	} {
		for _, terms := range [][]time.Duration{{time.Minute}, {50 * time.Millisecond, time.Minute}} {
			synctest.Test(t, func(t *testing.T) {
				m := &mockAgent{scripts: map[string]string{"SendMessage": x.first + "|" + started, "GetTask": x.get}}
				c, client := newMockCluster(byPerson), m.start(t, "far")
				c.task.Checkpoint = &api.Checkpoint{Version: 1, AgentID: "far", Epoch: 2, State: json.RawMessage(sentTask)}
				c.inbox = []api.Envelope{{MessageID: "m", Message: api.MessageBody{Payload: json.RawMessage(`"yes"`)}}}
				for _, term := range terms {
					node, kill := context.WithTimeout(t.Context(), term)
					c.run(node, node, client)
					kill()
					c.inbox = nil // expired
				}
				if m.count("SendMessage", 0) != x.sent || strings.Contains(string(c.task.Checkpoint.State), "yes") {
					t.Errorf("%s, %d leaders: %v, checkpoint %s", name, len(terms), m.calls, c.task.Checkpoint.State)
				}
			})
		}
	}
}

func TestNewerReplyReplacesARejectedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mockAgent{scripts: map[string]string{"SendMessage": started + `|{"error":{"code":-32602}}|` + started,
			"GetTask": strings.Repeat(inState("INPUT_REQUIRED", "")+"|", 20) + finished}}
		c := newMockCluster(byPerson)
		c.inbox = []api.Envelope{{MessageID: "wrong"}, {MessageID: "right"}}
		c.run(t.Context(), t.Context(), m.start(t, "far"))
		if m.count("SendMessage", 0) != 3 || len(c.inbox) != 0 {
			t.Errorf("%v, inbox %v", m.calls, c.inbox)
		}
	})
}
