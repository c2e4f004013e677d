//go:build integration

package clustertest_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// a2aCaller is an A2A client of one node.
type a2aCaller struct {
	t    *testing.T
	http *http.Client
	url  string
}

func newA2ACaller(c *nodetest.Cluster, node int, token string) *a2aCaller {
	return &a2aCaller{c.T(), c.HTTP(token), c.Nodes[node].URL}
}

// open sends a request and returns the response body.
func (p *a2aCaller) open(body string) io.ReadCloser {
	p.t.Helper()
	r, err := http.NewRequestWithContext(p.t.Context(), "POST", p.url+"/a2a", strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("A2A-Version", "1.0")
	a, err := p.http.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	return a.Body
}

func (p *a2aCaller) raw(body string) (out nodetest.Object) {
	p.t.Helper()
	in := p.open(body)
	defer in.Close()
	if err := json.NewDecoder(in).Decode(&out); err != nil {
		p.t.Fatalf("%.300s: %v", body, err)
	}
	return out
}

// call returns a method's result, or its error as "error".
func (p *a2aCaller) call(method, params string) nodetest.Object {
	p.t.Helper()
	out := p.raw(`{"jsonrpc":"2.0","id":"x","method":"` + method + `","params":` + params + `}`)
	if out["id"] != "x" {
		p.t.Errorf("%s: response ID %v", method, out["id"])
	}
	if r, ok := out["result"].(map[string]any); ok {
		return r
	}
	return out
}

// updates opens a stream and returns a function that reads its next event.
func (p *a2aCaller) updates(method, params string) (next func() nodetest.Object) {
	p.t.Helper()
	in := p.open(`{"jsonrpc":"2.0","id":1,"method":"` + method + `","params":` + params + `}`)
	p.t.Cleanup(func() { in.Close() })
	lines := bufio.NewScanner(in)
	return func() nodetest.Object {
		p.t.Helper()
		for lines.Scan() {
			if b, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: ")); ok {
				var out struct{ Result nodetest.Object }
				if err := json.Unmarshal(b, &out); err != nil || out.Result == nil {
					p.t.Fatalf("%s: %v", b, err)
				}
				return out.Result
			}
		}
		return nil
	}
}

const reviewMessage = `"role":"ROLE_USER","parts":[{"text":"look at it"}],"metadata":{"skill":"review:backend"}`

// An A2A client submits a task and follows it on any node, even after the node that accepted it has
// stopped.
func TestA2ATaskSurvivesItsNode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		bots, _ := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		_, theirs := c.Nodes[0].ClientAs(api.NewToken{Name: "partner", Roles: []string{api.RoleSubmitter}, FleetID: "shared"})
		_, others := c.Nodes[0].ClientAs(api.NewToken{Name: "others", Roles: []string{api.RoleViewer}, FleetID: "other"})
		a, b, viewer := newA2ACaller(c, 1, theirs.Token), newA2ACaller(c, 0, theirs.Token), newA2ACaller(c, 0, others.Token)
		if _, err := bots.Register(t.Context(), api.Manifest{AgentID: "bot", FleetID: "shared", Capabilities: []api.Capability{{Action: "review", Target: "backend"}}}); err != nil {
			t.Fatal(err)
		}

		sent := a.call("SendMessage", `{"message":{"messageId":"m1",`+reviewMessage+`},"configuration":{"returnImmediately":true,"historyLength":0}}`)
		id := sent.At("task.id")
		if id == "" || sent.At("task.status.state") != "TASK_STATE_SUBMITTED" || sent.At("task.history") != "" || sent.At("task.contextId") == "" {
			t.Fatalf("%v", sent)
		}
		next := b.updates("SubscribeToTask", `{"id":"`+id+`"}`)
		if u := next(); u.At("task.id") != id || u.At("task.history.0.parts.0.text") != "look at it" {
			t.Errorf("%v", u)
		}
		got, err := bots.Lease(t.Context(), api.LeaseRequest{AgentID: "bot", WaitSeconds: 60})
		if err != nil || len(got.Tasks) != 1 || string(got.Tasks[0].Input) != `{"text":"look at it"}` || got.Tasks[0].FleetID != "shared" {
			t.Fatalf("%+v %v", got, err)
		}
		if u := next(); u.At("statusUpdate.status.state") != "TASK_STATE_WORKING" {
			t.Errorf("%v", u)
		}
		c.Nodes[1].Stop() // the node that accepted the task
		held := api.Claim{AgentID: "bot", Epoch: got.Tasks[0].Epoch, Progress: json.RawMessage(`{"input_required":"which part?"}`)}
		c.Eventually("the agent to request input", func() error { _, err := bots.Progress(t.Context(), id, held); return err })
		for u := next(); u.At("statusUpdate.status.state") != "TASK_STATE_INPUT_REQUIRED"; u = next() {
			if u == nil {
				t.Fatal("the stream has ended")
			}
		}
		if x := b.call("SendMessage", `{"message":{"messageId":"m2","taskId":"`+id+`",`+reviewMessage+`},"configuration":{"returnImmediately":true}}`); x.At("task.status.message.parts.0.text") != "which part?" {
			t.Errorf("%v", x)
		}
		if mail, err := bots.Inbox(t.Context(), "bot", "", 0); err != nil || len(mail.Messages) != 1 || mail.Messages[0].From != "partner" {
			t.Errorf("%+v %v", mail, err)
		}
		if v := c.Nodes[0].MustSettle("bot", got.Tasks[0], "complete"); v.Error != nil {
			t.Fatal(v.Error)
		}
		var ends []string
		for u := next(); u != nil; u = next() {
			ends = append(ends, u.At("artifactUpdate.artifact.parts.0.text")+u.At("statusUpdate.status.state"))
		}
		if n := len(ends); n < 2 || ends[n-2] != "r" || ends[n-1] != "TASK_STATE_COMPLETED" {
			t.Errorf("the stream ended with %v", ends)
		}
		again := b.call("SendMessage", `{"message":{"messageId":"m1",`+reviewMessage+`}}`)
		if again.At("task.id") != id || again.At("task.artifacts.0.parts.0.text") != "r" {
			t.Errorf("resending the message returned %v", again)
		}
		list := b.call("ListTasks", `{"contextId":"`+sent.At("task.contextId")+`","includeArtifacts":true,"pageSize":1}`)
		if list.At("tasks.0.id") != id || list.At("tasks.0.artifacts.0.artifactId") != "result" || list.At("totalSize") != "1" || list["nextPageToken"] != "" {
			t.Errorf("%v", list)
		}

		b.checkInvalidRequests(id)
		b.checkCancel()
		viewer.checkOtherFleet(id)
		checkAgentCard(c, b, theirs.Token)
	})
}

// checkCancel checks that a task can be canceled only once.
func (p *a2aCaller) checkCancel() {
	id := p.call("SendMessage", `{"message":{"messageId":"m9",`+reviewMessage+`},"configuration":{"returnImmediately":true}}`).At("task.id")
	if x := p.call("CancelTask", `{"id":"`+id+`"}`); x.At("status.state") != "TASK_STATE_CANCELED" {
		p.t.Errorf("%v", x)
	}
	if x := p.call("CancelTask", `{"id":"`+id+`"}`); x.At("error.code") != "-32002" {
		p.t.Errorf("%v", x)
	}
}

// checkOtherFleet checks that a viewer of another fleet can neither read nor submit tasks.
func (p *a2aCaller) checkOtherFleet(id string) {
	if x := p.call("GetTask", `{"id":"`+id+`"}`); x.At("error.code") != "-32001" {
		p.t.Errorf("another fleet sees %v", x)
	}
	if x := p.call("SendMessage", `{"message":{"messageId":"m1",`+reviewMessage+`}}`); x.At("error.data.0.metadata.code") != "role_missing" {
		p.t.Errorf("submission by a viewer: %v", x)
	}
}

// checkInvalidRequests checks the errors for invalid requests. done is the ID of a finished task.
func (p *a2aCaller) checkInvalidRequests(done string) {
	const head = `{"jsonrpc":"2.0","id":1,"method":`
	send := func(message string) string { return head + `"SendMessage","params":{"message":` + message + `}}` }
	for what, x := range map[string]struct{ body, code string }{
		"no JSON":            {`{"jsonrpc"`, "-32700"},
		"half a character":   {`{"jsonrpc":"2.0","id":"` + "\xc3" + `"}`, "-32700"},
		"a batch":            {`[]`, "-32600"},
		"no ID":              {`{"jsonrpc":"2.0","method":"GetTask"}`, "-32600"},
		"another JSON-RPC":   {`{"jsonrpc":"1.0","id":1,"method":"GetTask"}`, "-32600"},
		"no method":          {head + `"SendMail"}`, "-32601"},
		"no message":         {head + `"SendMessage"}`, "-32602"},
		"params of a type":   {head + `"SendMessage","params":[1]}`, "-32602"},
		"no message ID":      {send(`{` + reviewMessage + `}`), "-32602"},
		"no role":            {send(`{"messageId":"r1","parts":[{"text":""}]}`), "-32602"},
		"no part":            {send(`{"messageId":"r1","role":"ROLE_USER","parts":[]}`), "-32602"},
		"a part of two":      {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"text":"","url":""}]}`), "-32602"},
		"no base64":          {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"raw":"?"}]}`), "-32602"},
		"no skill":           {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"text":""}],"metadata":{"skill":"review"}}`), "-32602"},
		"a skill of a type":  {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"text":""}],"metadata":{"skill":7}}`), "-32602"},
		"another context":    {send(`{"messageId":"r1","taskId":"` + done + `","contextId":"no",` + reviewMessage + `}`), "-32602"},
		"an ended task":      {send(`{"messageId":"r1","taskId":"` + done + `",` + reviewMessage + `}`), "-32004"},
		"another message":    {send(`{"messageId":"m1","role":"ROLE_USER","parts":[{"text":"other"}],"metadata":{"skill":"review:backend"}}`), "-32602"},
		"another fleet":      {head + `"SendMessage","params":{"tenant":"prod","message":{"messageId":"r1",` + reviewMessage + `}}}`, "-32000"},
		"no task":            {head + `"GetTask","params":{"id":"nope"}}`, "-32001"},
		"less than none":     {head + `"GetTask","params":{"id":"` + done + `","historyLength":-1}}`, "-32602"},
		"cancel the past":    {head + `"CancelTask","params":{"id":"` + done + `"}}`, "-32002"},
		"subscribe to it":    {head + `"SubscribeToTask","params":{"id":"` + done + `"}}`, "-32004"},
		"a page of no size":  {head + `"ListTasks","params":{"pageSize":0}}`, "-32602"},
		"a page of no list":  {head + `"ListTasks","params":{"pageToken":"x"}}`, "-32602"},
		"a state of no task": {head + `"ListTasks","params":{"status":"DONE"}}`, "-32602"},
	} {
		if out := p.raw(x.body); out.At("error.code") != x.code || out.At("error.message") == "" || out.At("error.data.0.@type") == "" {
			p.t.Errorf("%s: %v, want %s", what, out, x.code)
		}
	}
}

// checkAgentCard checks that the agent checkAgentCard shows skills only to authenticated callers.
func checkAgentCard(c *nodetest.Cluster, p *a2aCaller, token string) {
	read := func(token string) (out nodetest.Object) {
		p := newA2ACaller(c, 0, token)
		r, err := http.NewRequestWithContext(c.T().Context(), "GET", p.url+"/.well-known/agent-card.json", nil)
		if err != nil {
			c.T().Fatal(err)
		}
		a, err := p.http.Do(r)
		if err != nil {
			c.T().Fatal(err)
		}
		defer a.Body.Close()
		if err := json.NewDecoder(a.Body).Decode(&out); err != nil {
			c.T().Fatal(err)
		}
		return out
	}
	c.Eventually("the card has the fleet's skills", func() error {
		if x := read(token); x.At("skills.0.id") != "review:backend" || x.At("supportedInterfaces.0.url") != p.url+"/a2a" {
			return fmt.Errorf("%v", x)
		}
		return nil
	})
	if x := read(""); x.At("skills.0.id") == "review:backend" || x.At("capabilities.extendedAgentCard") != "true" {
		c.T().Errorf("an anonymous caller sees %v", x)
	}
	if x := p.call("GetExtendedAgentCard", `{}`); x.At("skills.0.id") != "review:backend" {
		c.T().Errorf("%v", x)
	}
}

// A pending approval maps to AUTH_REQUIRED, which does not end a stream.
func TestA2ATaskAwaitsApproval(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ann, theirs := c.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter}})
		boss, _ := c.Nodes[0].ClientAs(api.NewToken{Name: "boss", Roles: []string{api.RoleApprover}})
		p := newA2ACaller(c, 0, theirs.Token)
		v, err := ann.Submit(t.Context(), api.TaskSpec{Action: "deploy", Target: "web", Approval: json.RawMessage(`{"approvers":1}`)})
		if err != nil || v.Error != nil {
			t.Fatal(v, err)
		}
		id := v.TaskID
		next := p.updates("SubscribeToTask", `{"id":"`+id+`"}`)
		if u := next(); u.At("task.status.state") != "TASK_STATE_AUTH_REQUIRED" || u.At("task.status.message.parts.0.text") == "" {
			t.Errorf("%v", u)
		}
		if x := p.call("SendMessage", `{"message":{"messageId":"m","taskId":"`+id+`",`+reviewMessage+`}}`); x.At("error.code") != "-32004" {
			t.Errorf("%v", x)
		}
		began := time.Now()
		if _, err := boss.Reject(t.Context(), id, api.Judgement{Reason: "no"}); err != nil {
			t.Fatal(err)
		}
		if u := next(); u.At("statusUpdate.status.state") != "TASK_STATE_REJECTED" {
			t.Errorf("%v", u)
		}
		if u := next(); u != nil {
			t.Errorf("%v after the end", u)
		}
		t.Logf("the update arrived after %v", time.Since(began))
	})
}
