//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Section numbers refer to the A2A 1.0 specification.

// a2aFixture is a node with an A2A client and the agent "bot".
type a2aFixture struct {
	*a2aCaller
	c     *nodetest.Cluster
	n     *nodetest.Node
	token string
}

func withA2A(t *testing.T, test func(*testing.T, *a2aFixture)) {
	withA2AOn(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, test)
}

func withA2AOn(t *testing.T, o nodetest.Options, test func(*testing.T, *a2aFixture)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		_, x := c.Nodes[0].ClientAs(api.NewToken{Name: "partner", Roles: []string{api.RoleSubmitter}})
		c.Nodes[0].MustRegister("bot", "review:backend")
		test(t, &a2aFixture{newA2ACaller(c, 0, x.Token), c, c.Nodes[0], x.Token})
	})
}

func (p *a2aCaller) submitReview(id string) nodetest.Object {
	return p.call("SendMessage", `{"message":{"message_id":"`+id+`",`+reviewMessage+`},"configuration":{"return_immediately":true}}`)
}

func (f *a2aFixture) lease() api.Lease {
	got, err := f.n.Lease(f.t.Context(), api.LeaseRequest{AgentID: "bot", WaitSeconds: 10})
	if err != nil || len(got.Tasks) != 1 {
		f.t.Fatal(got, err)
	}
	return got.Tasks[0]
}

func (f *a2aFixture) ask(l api.Lease, question string) {
	if _, err := f.n.Progress(f.t.Context(), l.TaskID, api.Claim{AgentID: "bot", Epoch: l.Epoch, Progress: json.RawMessage(`{"input_required":"` + question + `"}`)}); err != nil {
		f.t.Fatal(err)
	}
}

// complete runs the task of a message, and returns the response to a copy of that message.
func (f *a2aFixture) complete(id, result string) nodetest.Object {
	f.submitReview(id)
	l := f.lease()
	if _, err := f.n.Settle(f.t.Context(), "bot", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete, Result: json.RawMessage(result)}}); err != nil {
		f.t.Fatal(err)
	}
	return f.submitReview(id)
}

// Section 11.7. The replies use ProtoJSON's other spellings, and one message ID for both tasks.
func TestA2AStreamClosesAtEachQuestion(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		closesAt := func(next func() nodetest.Object, question string) {
			var last nodetest.Object
			for u := next(); u != nil; u = next() {
				last = u
			}
			if last.At("statusUpdate.status.message.parts.0.text") != question {
				t.Errorf("the stream ended with %v, want %s", last, question)
			}
		}
		for _, id := range []string{"m1", "m2"} {
			next := f.updates("SendStreamingMessage", `{"message":{"messageId":"`+id+`",`+reviewMessage+`}}`)
			l := f.lease()
			f.ask(l, "which?")
			closesAt(next, "which?")
			next = f.updates("SendStreamingMessage", `{"message":{"message_id":"reply","task_id":"`+l.TaskID+`","role":1,"parts":[{"raw":"-_8"}]}}`)
			f.ask(l, "sure?")
			closesAt(next, "sure?")
			list, err := f.n.Messages(t.Context(), api.MessageFilter{Recipient: "bot", TaskID: l.TaskID})
			if err != nil || len(list.Messages) != 1 || !strings.Contains(string(list.Messages[0].Message.Payload), "+/8=") {
				t.Errorf("%+v %v", list, err)
			}
			if x := f.call("GetTask", `{"id":"`+l.TaskID+`","history_length":"5"}`); x.At("history.0.messageId") != id { // 3.7: the agent chooses what it keeps
				t.Errorf("%v", x)
			}
			f.n.MustSettle("bot", l, "complete")
			x := f.call("GetTask", `{"id":"`+l.TaskID+`","historyLength":2}`)
			if x.At("history.0.parts.0.text") != "which?" || x.At("history.1.messageId") != "reply" {
				t.Errorf("the history of %v does not end with the question and its reply", x)
			}
		}
	})
}

func TestA2AReplyKeepsItsIDDuringAnUpgrade(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Secure: true, MaxFormat: func(string) uint8 { return ledger.Format3 }}
	withA2AOn(t, o, func(t *testing.T, f *a2aFixture) {
		f.submitReview("m")
		l := f.lease()
		f.ask(l, "which?")
		f.call("SendMessage", `{"message":{"messageId":"reply","taskId":"`+l.TaskID+`","role":1,"parts":[{"text":"a"}]},"configuration":{"returnImmediately":true}}`)
		list, err := f.n.Messages(t.Context(), api.MessageFilter{Recipient: "bot"})
		if err != nil || len(list.Messages) != 1 || list.Messages[0].MessageID != "reply" {
			t.Errorf("%+v %v", list, err)
		}
	})
}

func TestA2AAnswersDurableQuestions(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		next := f.updates("SendStreamingMessage", `{"message":{"messageId":"m",`+reviewMessage+`}}`)
		l := f.lease()
		f.c.ExpectCode("", nodetest.Err(f.n.SaveSteps(t.Context(), l.TaskID, api.StepsRequest{AgentID: "bot", Epoch: l.Epoch, Steps: []api.StepRequest{
			{Name: "private", Question: &api.Question{Text: "Secret?", To: "ann"}},
			{Name: "one", Question: &api.Question{Text: "First?"}},
			{Name: "two", Question: &api.Question{Text: "Second?", Schema: []byte(`{"enum":["a",2]}`)}},
		}})))
		f.c.ExpectCode("", nodetest.Err(f.n.Suspend(t.Context(), l.TaskID, api.SuspendRequest{AgentID: "bot", Epoch: l.Epoch, Names: []string{"private"}})))
		expect := func(got nodetest.Object, path, want string) {
			t.Helper()
			if !strings.Contains(got.At(path), want) {
				t.Fatalf("%s is not %s in %v", path, want, got)
			}
		}
		reply := func(p *a2aCaller, id, part string) nodetest.Object {
			return p.call("SendMessage", `{"message":{"messageId":"`+id+`","taskId":"`+l.TaskID+`","role":1,"parts":[`+part+`]},"configuration":{"returnImmediately":true}}`)
		}
		const question = "status.message.parts.0.text"
		expect(f.call("GetTask", `{"id":"`+l.TaskID+`"}`), question, "First?")
		expect(f.call("ListTasks", `{"status":"TASK_STATE_INPUT_REQUIRED","historyLength":1}`), "tasks.0."+question, "First?")
		var last nodetest.Object
		for u := next(); u != nil; u = next() {
			last = u
		}
		expect(last, "statusUpdate."+question, "First?")
		for range 2 {
			expect(reply(f.a2aCaller, "r1", `{"text":"a"}`), "task."+question, "Second?")
			f.c.Advance(70 * time.Second)
		}
		ann := newA2ACaller(f.c, 0, f.c.Token(api.NewToken{Name: "ann", FleetID: "default", Roles: []string{api.RoleViewer}}))
		expect(reply(f.a2aCaller, "r2", `{"data":3}`), "error.message", "invalid")
		expect(reply(f.a2aCaller, "r2", `{"data":2}`), "task.status.state", "SUBMITTED")
		expect(reply(f.a2aCaller, "r3", `{"text":"a"}`), "error.message", "no open question")
		expect(ann.submitReview("new"), "error.message", "may not submit")
		expect(reply(ann, "r1", `{"text":"a"}`), "task.id", l.TaskID)
		f.c.AwaitState(l.TaskID, "ready")
		forged := `{"message_id":"x","sender":{"person":"admin"},"recipient":{"person":"a2a-history-` + l.TaskID + `"},"message":{"payload":{}}}`
		if status, body := f.n.Fetch("POST", "/v1/messages", f.c.AdminToken, forged); !strings.Contains(body, "reserved") {
			t.Errorf("a message to the history: got %d %s, want a refusal", status, body)
		}
		task := f.call("GetTask", `{"id":"`+l.TaskID+`"}`) // without resent and refused replies
		expect(task, "history.2.messageId", "r1")
		expect(task, "history.3.parts.0.text", "Second?")
		expect(task, "history.4.parts.0.data", "2")
		expect(task, "history.6.messageId", "r1")
	})
}

// Sections 3.1.1, 4.1.6 and 4.1.7.
func TestA2AResultForms(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		for i, x := range [][3]string{
			{`{"artifacts":[{"artifactId":"a","parts":[{"raw":"aGk=","filename":"a.txt"}]}]}`, "task.artifacts.0.parts.0.filename", "a.txt"},
			{`{"artifacts":[{"artifactId":"a","parts":[{"url":"https://example.org/a"}]}]}`, "task.artifacts.0.parts.0.url", "https://example.org/a"},
			{`{"artifacts":[{"artifactId":"a","parts":[{"text":"a"}]}],"more":1}`, "task.artifacts.0.parts.0.data.more", "1"},
			{`{"artifacts":[{"name":"a.jar"}]}`, "task.artifacts.0.parts.0.data.artifacts.0.name", "a.jar"},
			{`{"role":"ROLE_AGENT","parts":[{"text":"hi"}]}`, "message.parts.0.text", "hi"},
		} {
			if got := f.complete(fmt.Sprint(i), x[0]); got.At(x[1]) != x[2] {
				t.Errorf("%s became %v", x[0], got)
			}
		}
	})
}

// Sections 3.6.1 and 5.4.
func TestA2ARequestForms(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		const list = `{"jsonrpc":"2.0","id":1,"method":"ListTasks"}`
		for _, x := range [][4]string{
			{"/a2a/", "application/a2a+json", list, `"result"`},
			{"/a2a", "application/x-www-form-urlencoded", list, `"result"`}, // curl's default
			{"/a2a", "text/plain", "{'id': 1}", "-32005"},
			{"/a2a?A2A-Version=9.0", "application/json", list, "-32009"},
		} {
			if _, got := f.n.Fetch("POST", x[0], f.token, x[2], "Content-Type", x[1]); !strings.Contains(got, x[3]) {
				t.Errorf("%v: %s", x, got)
			}
		}
	})
}

// Section 8.6.
func TestA2ACardIsCacheable(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		const path = "/.well-known/agent-card.json"
		r, err := f.c.HTTP("").Get(f.url + path)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		status, _ := f.n.Fetch("GET", path, "", "", "If-None-Match", r.Header.Get("ETag"))
		if status != http.StatusNotModified || !strings.Contains(r.Header.Get("Cache-Control"), "max-age") || r.Header.Get("Last-Modified") == "" {
			t.Errorf("%d after %v", status, r.Header)
		}
		if _, got := f.n.Fetch("GET", path, "", "", "If-None-Match", r.Header.Get("ETag"), "X-Forwarded-Prefix", "/q/"); !strings.Contains(got, f.url+"/q/a2a") {
			t.Errorf("behind a prefix: %s", got)
		}
	})
}

// Sections 3.1.7 and 3.1.8.
func TestA2APushToAFinishedTask(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		var pushes atomic.Int32
		receiver, _ := f.c.Mock(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { pushes.Add(1) }))
		config := `{"task_id":"` + f.complete("m", "1").At("task.id") + `","id":"late","url":"` + receiver + `"}`
		f.call("CreateTaskPushNotificationConfig", config)
		for _, want := range []string{receiver, ""} {
			f.c.Advance(40 * time.Second)
			if x := f.call("GetTaskPushNotificationConfig", config); x.At("url") != want || pushes.Load() != 1 {
				t.Errorf("%v after %d notifications", x, pushes.Load())
			}
		}
	})
}

func TestA2AMessageIDsBelongToTheirCaller(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		var ids [4]string
		var callers sync.WaitGroup
		for i := range ids {
			_, x := f.n.ClientAs(api.NewToken{Name: fmt.Sprint("caller", i), Roles: []string{api.RoleSubmitter}})
			p := newA2ACaller(f.c, 0, x.Token)
			callers.Go(func() {
				ids[i] = p.submitReview("1").At("task.id")
				if again := p.submitReview("1"); ids[i] == "" || again.At("task.id") != ids[i] {
					t.Errorf("task %q was resent as %v", ids[i], again)
				}
			})
		}
		callers.Wait()
		if len(slices.Compact(slices.Sorted(slices.Values(ids[:])))) != len(ids) {
			t.Errorf("tasks %v", ids)
		}
	})
}
