package node

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
)

// platform is an A2A client.
type platform struct {
	t    *testing.T
	http *http.Client
	url  string
}

func (c *guarded) platform(i int, token string) *platform {
	c.t.Helper()
	conf, err := authority.Pin(c.nodes[i].cfg.ring.Authority())
	if err != nil {
		c.t.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: conf}
	c.t.Cleanup(tr.CloseIdleConnections)
	return &platform{c.t, &http.Client{Transport: withToken{tr, token}}, "https://" + c.nodes[i].APIAddr()}
}

// object is a decoded JSON object whose values are addressed by dotted paths.
type object map[string]any

func (o object) at(path string) string {
	var v any = map[string]any(o)
	for name := range strings.SplitSeq(path, ".") {
		switch x := v.(type) {
		case map[string]any:
			v = x[name]
		case object:
			v = x[name]
		case []any:
			i := int(name[0] - '0')
			if i >= len(x) {
				return ""
			}
			v = x[i]
		default:
			return ""
		}
	}
	if v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

// open sends a request and returns the response body.
func (p *platform) open(body string) io.ReadCloser {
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

func (p *platform) raw(body string) (out object) {
	p.t.Helper()
	in := p.open(body)
	defer in.Close()
	if err := json.NewDecoder(in).Decode(&out); err != nil {
		p.t.Fatalf("%.300s: %v", body, err)
	}
	return out
}

// call returns a method's result, or its error as "error".
func (p *platform) call(method, params string) object {
	p.t.Helper()
	out := p.raw(`{"jsonrpc":"2.0","id":"x","method":"` + method + `","params":` + params + `}`)
	if out["id"] != "x" {
		p.t.Errorf("%s: the answer is to %v", method, out["id"])
	}
	if r, ok := out["result"].(map[string]any); ok {
		return r
	}
	return out
}

// updates opens a stream and returns a function that reads its next event.
func (p *platform) updates(method, params string) (next func() object) {
	p.t.Helper()
	in := p.open(`{"jsonrpc":"2.0","id":1,"method":"` + method + `","params":` + params + `}`)
	p.t.Cleanup(func() { in.Close() })
	lines := bufio.NewScanner(in)
	return func() object {
		p.t.Helper()
		for lines.Scan() {
			if b, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: ")); ok {
				var out struct{ Result object }
				if err := json.Unmarshal(b, &out); err != nil || out.Result == nil {
					p.t.Fatalf("%s: %v", b, err)
				}
				return out.Result
			}
		}
		return nil
	}
}

const said = `"role":"ROLE_USER","parts":[{"text":"look at it"}],"metadata":{"skill":"review:backend"}`

// An A2A client submits a task and follows it on any node, even after the node that accepted it has
// stopped.
func TestA2ATaskSurvivesItsNode(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 3)
	bots, _ := c.as(0, api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
	_, theirs := c.as(0, api.NewToken{Name: "partner", Roles: []string{api.RoleSubmitter}, FleetID: "shared"})
	_, others := c.as(0, api.NewToken{Name: "others", Roles: []string{api.RoleViewer}, FleetID: "other"})
	a, b, eyes := c.platform(1, theirs.Token), c.platform(0, theirs.Token), c.platform(0, others.Token)
	if _, err := bots.Register(t.Context(), api.Manifest{AgentID: "bot", FleetID: "shared", Capabilities: []api.Capability{{Action: "review", Target: "backend"}}}); err != nil {
		t.Fatal(err)
	}

	sent := a.call("SendMessage", `{"message":{"messageId":"m1",`+said+`},"configuration":{"returnImmediately":true,"historyLength":0}}`)
	id := sent.at("task.id")
	if id == "" || sent.at("task.status.state") != "TASK_STATE_SUBMITTED" || sent.at("task.history") != "" || sent.at("task.contextId") == "" {
		t.Fatalf("%v", sent)
	}
	next := b.updates("SubscribeToTask", `{"id":"`+id+`"}`)
	if u := next(); u.at("task.id") != id || u.at("task.history.0.parts.0.text") != "look at it" {
		t.Errorf("%v", u)
	}
	got, err := bots.Lease(t.Context(), api.LeaseRequest{AgentID: "bot", WaitSeconds: 60})
	if err != nil || len(got.Tasks) != 1 || string(got.Tasks[0].Input) != `{"text":"look at it"}` || got.Tasks[0].FleetID != "shared" {
		t.Fatalf("%+v %v", got, err)
	}
	if u := next(); u.at("statusUpdate.status.state") != "TASK_STATE_WORKING" {
		t.Errorf("%v", u)
	}
	if err := c.nodes[1].Close(); err != nil { // the node that accepted the task
		t.Fatal(err)
	}
	held := api.Claim{AgentID: "bot", Epoch: got.Tasks[0].Epoch, Progress: json.RawMessage(`{"input_required":"which part?"}`)}
	c.eventually("the agent asks", func() error { _, err := bots.Progress(t.Context(), id, held); return err })
	for u := next(); u.at("statusUpdate.status.state") != "TASK_STATE_INPUT_REQUIRED"; u = next() {
		if u == nil {
			t.Fatal("the stream has ended")
		}
	}
	if x := b.call("SendMessage", `{"message":{"messageId":"m2","taskId":"`+id+`",`+said+`},"configuration":{"returnImmediately":true}}`); x.at("task.status.message.parts.0.text") != "which part?" {
		t.Errorf("%v", x)
	}
	if mail, err := bots.Inbox(t.Context(), "bot", "", 0); err != nil || len(mail.Messages) != 1 || mail.Messages[0].From != "partner" {
		t.Errorf("%+v %v", mail, err)
	}
	if v := c.settle(c.nodes[0], "bot", got.Tasks[0], "complete"); v.Error != nil {
		t.Fatal(v.Error)
	}
	var ends []string
	for u := next(); u != nil; u = next() {
		ends = append(ends, u.at("artifactUpdate.artifact.parts.0.text")+u.at("statusUpdate.status.state"))
	}
	if n := len(ends); n < 2 || ends[n-2] != "r" || ends[n-1] != "TASK_STATE_COMPLETED" {
		t.Errorf("the stream ended with %v", ends)
	}
	again := b.call("SendMessage", `{"message":{"messageId":"m1",`+said+`}}`)
	if again.at("task.id") != id || again.at("task.artifacts.0.parts.0.text") != "r" {
		t.Errorf("who sends it again gets %v", again)
	}
	list := b.call("ListTasks", `{"contextId":"`+sent.at("task.contextId")+`","includeArtifacts":true,"pageSize":1}`)
	if list.at("tasks.0.id") != id || list.at("tasks.0.artifacts.0.artifactId") != "result" || list.at("totalSize") != "1" || list["nextPageToken"] != "" {
		t.Errorf("%v", list)
	}

	b.refusals(id)
	b.cancels()
	eyes.sees(id)
	c.card(b, theirs.Token)
}

// cancels checks that a task can be canceled only once.
func (p *platform) cancels() {
	id := p.call("SendMessage", `{"message":{"messageId":"m9",`+said+`},"configuration":{"returnImmediately":true}}`).at("task.id")
	if x := p.call("CancelTask", `{"id":"`+id+`"}`); x.at("status.state") != "TASK_STATE_CANCELED" {
		p.t.Errorf("%v", x)
	}
	if x := p.call("CancelTask", `{"id":"`+id+`"}`); x.at("error.code") != "-32002" {
		p.t.Errorf("%v", x)
	}
}

// sees checks that a viewer of another fleet can neither read nor submit tasks.
func (p *platform) sees(id string) {
	if x := p.call("GetTask", `{"id":"`+id+`"}`); x.at("error.code") != "-32001" {
		p.t.Errorf("another fleet sees %v", x)
	}
	if x := p.call("SendMessage", `{"message":{"messageId":"m1",`+said+`}}`); x.at("error.data.0.metadata.code") != "role_missing" {
		p.t.Errorf("a viewer gives work: %v", x)
	}
}

// refusals checks the errors for invalid requests. done is the ID of a finished task.
func (p *platform) refusals(done string) {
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
		"no message ID":      {send(`{` + said + `}`), "-32602"},
		"no role":            {send(`{"messageId":"r1","parts":[{"text":""}]}`), "-32602"},
		"no part":            {send(`{"messageId":"r1","role":"ROLE_USER","parts":[]}`), "-32602"},
		"a part of two":      {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"text":"","url":""}]}`), "-32602"},
		"no base64":          {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"raw":"?"}]}`), "-32602"},
		"no skill":           {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"text":""}],"metadata":{"skill":"review"}}`), "-32602"},
		"a skill of a type":  {send(`{"messageId":"r1","role":"ROLE_USER","parts":[{"text":""}],"metadata":{"skill":7}}`), "-32602"},
		"another context":    {send(`{"messageId":"r1","taskId":"` + done + `","contextId":"no",` + said + `}`), "-32602"},
		"an ended task":      {send(`{"messageId":"r1","taskId":"` + done + `",` + said + `}`), "-32004"},
		"another message":    {send(`{"messageId":"m1","role":"ROLE_USER","parts":[{"text":"other"}],"metadata":{"skill":"review:backend"}}`), "-32602"},
		"another fleet":      {head + `"SendMessage","params":{"tenant":"prod","message":{"messageId":"r1",` + said + `}}}`, "-32000"},
		"no task":            {head + `"GetTask","params":{"id":"nope"}}`, "-32001"},
		"less than none":     {head + `"GetTask","params":{"id":"` + done + `","historyLength":-1}}`, "-32602"},
		"cancel the past":    {head + `"CancelTask","params":{"id":"` + done + `"}}`, "-32002"},
		"subscribe to it":    {head + `"SubscribeToTask","params":{"id":"` + done + `"}}`, "-32004"},
		"a page of no size":  {head + `"ListTasks","params":{"pageSize":0}}`, "-32602"},
		"a page of no list":  {head + `"ListTasks","params":{"pageToken":"x"}}`, "-32602"},
		"a state of no task": {head + `"ListTasks","params":{"status":"DONE"}}`, "-32602"},
	} {
		if out := object(p.raw(x.body)); out.at("error.code") != x.code || out.at("error.message") == "" || out.at("error.data.0.@type") == "" {
			p.t.Errorf("%s: %v, want %s", what, out, x.code)
		}
	}
}

// card checks that the agent card shows skills only to authenticated callers.
func (c *guarded) card(p *platform, token string) {
	read := func(token string) (out object) {
		p := c.platform(0, token)
		r, err := http.NewRequestWithContext(c.t.Context(), "GET", p.url+"/.well-known/agent-card.json", nil)
		if err != nil {
			c.t.Fatal(err)
		}
		a, err := p.http.Do(r)
		if err != nil {
			c.t.Fatal(err)
		}
		defer a.Body.Close()
		if err := json.NewDecoder(a.Body).Decode(&out); err != nil {
			c.t.Fatal(err)
		}
		return out
	}
	c.eventually("the card has the fleet's skills", func() error {
		if x := read(token); x.at("skills.0.id") != "review:backend" || x.at("supportedInterfaces.0.url") != p.url+"/a2a" {
			return errors.New(mustJSON(c.t, x))
		}
		return nil
	})
	if x := read(""); x.at("skills.0.id") == "review:backend" || x.at("capabilities.extendedAgentCard") != "true" {
		c.t.Errorf("a stranger sees %v", x)
	}
	if x := p.call("GetExtendedAgentCard", `{}`); x.at("skills.0.id") != "review:backend" {
		c.t.Errorf("%v", x)
	}
}

// A pending approval maps to AUTH_REQUIRED, which does not end a stream.
func TestA2ATaskAwaitsApproval(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	ann, theirs := c.as(0, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter}})
	boss, _ := c.as(0, api.NewToken{Name: "boss", Roles: []string{api.RoleApprover}})
	p := c.platform(0, theirs.Token)
	v, err := ann.Submit(t.Context(), api.TaskSpec{Action: "deploy", Target: "web", Approval: json.RawMessage(`{"approvers":1}`)})
	if err != nil || v.Error != nil {
		t.Fatal(v, err)
	}
	id := v.TaskID
	next := p.updates("SubscribeToTask", `{"id":"`+id+`"}`)
	if u := next(); u.at("task.status.state") != "TASK_STATE_AUTH_REQUIRED" || u.at("task.status.message.parts.0.text") == "" {
		t.Errorf("%v", u)
	}
	if x := p.call("SendMessage", `{"message":{"messageId":"m","taskId":"`+id+`",`+said+`}}`); x.at("error.code") != "-32004" {
		t.Errorf("%v", x)
	}
	began := time.Now()
	if _, err := boss.Reject(t.Context(), id, api.Judgement{Reason: "no"}); err != nil {
		t.Fatal(err)
	}
	if u := next(); u.at("statusUpdate.status.state") != "TASK_STATE_REJECTED" {
		t.Errorf("%v", u)
	}
	if u := next(); u != nil {
		t.Errorf("%v after the end", u)
	}
	t.Logf("a change is told after %v", time.Since(began))
}
