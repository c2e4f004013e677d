//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// mockA2AAgent is a mock A2A agent that records every message.
type mockA2AAgent struct {
	URL   string
	host  *nodetest.Host
	mu    sync.Mutex
	cut   int                         // number of SendMessage responses to drop
	tasks map[string]*nodetest.Object // by context ID
	sent  []string                    // messages, in order
	ends  string                      // state that new tasks take
}

func newMockA2AAgent(c *nodetest.Cluster) *mockA2AAgent {
	s := &mockA2AAgent{host: c.NewHost(), tasks: map[string]*nodetest.Object{}, ends: "TASK_STATE_WORKING"}
	s.URL = s.host.Serve(s)
	return s
}

func (s *mockA2AAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Method == http.MethodGet {
		fmt.Fprintf(w, `{"name":"x","description":"translates","version":"1","supportedInterfaces":[{"url":%q,"protocolBinding":"JSONRPC","protocolVersion":"1.0"}],"securitySchemes":{"key":{"apiKeySecurityScheme":{"location":"header","name":"x-own-key"}}},"skills":[{"id":"translate","name":"t","description":"","tags":[]}]}`, s.URL+"/rpc")
		return
	}
	var in struct {
		Method string
		Params nodetest.Object
	}
	if json.NewDecoder(r.Body).Decode(&in) != nil || r.Header.Get("X-Own-Key") != "hers" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	answer := func(v any) {
		_ = json.NewEncoder(w).Encode(nodetest.Object{"jsonrpc": "2.0", "id": 1, "result": v})
	}
	switch in.Method {
	case "SendMessage":
		at := in.Params.At("message.contextId")
		if id := in.Params.At("message.taskId"); id != "" { // a reply to the agent's question
			at = strings.TrimPrefix(id, "r-")
			(*s.tasks[at])["status"] = nodetest.Object{"state": "TASK_STATE_WORKING"}
			s.ends = "TASK_STATE_COMPLETED"
		}
		s.sent = append(s.sent, in.Params.At("message.messageId")+" "+in.Params.At("message.parts.0.text")+" "+in.Params.At("message.metadata.target"))
		if s.tasks[at] == nil {
			s.tasks[at] = &nodetest.Object{"id": "r-" + at, "contextId": at}
		}
		s.set(s.ends)
		if s.cut > 0 {
			s.cut--
			panic(http.ErrAbortHandler) // processed, but the response is lost
		}
		answer(nodetest.Object{"task": s.tasks[at]})
	case "ListTasks":
		list := []*nodetest.Object{}
		if t := s.tasks[in.Params.At("contextId")]; t != nil {
			list = append(list, t)
		}
		answer(nodetest.Object{"tasks": list})
	case "GetTask", "CancelTask":
		for _, t := range s.tasks {
			if t.At("id") == in.Params.At("id") {
				if in.Method == "CancelTask" {
					(*t)["status"] = nodetest.Object{"state": "TASK_STATE_CANCELED"}
				}
				answer(t)
			}
		}
	}
}

// set moves all working tasks to a state.
func (s *mockA2AAgent) set(state string) {
	for _, t := range s.tasks {
		if t.At("status.state") == "" || t.At("status.state") == "TASK_STATE_WORKING" {
			(*t)["status"] = nodetest.Object{"state": state, "message": nodetest.Object{"messageId": "q", "role": "ROLE_AGENT", "parts": []nodetest.Object{{"text": "says " + state}}}}
			if state == "TASK_STATE_COMPLETED" {
				(*t)["artifacts"] = []nodetest.Object{{"artifactId": "a", "parts": []nodetest.Object{{"text": "hallo"}}}}
			}
		}
	}
}

func (s *mockA2AAgent) all(state string) (sent []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state != "" {
		s.ends = state
		s.set(state)
	}
	return slices.Clone(s.sent)
}

// A remote agent receives each task once, even if a response is lost or the node that represents it
// checkRemoteCancel.
func TestRemoteAgents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s := newMockA2AAgent(c)
		ctx := api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownClaim})
		in := api.NewRemoteAgent{URL: s.URL, AgentID: "translator", Token: "hers"}
		if _, err := c.Nodes[0].AddRemoteAgent(ctx, in); nodetest.Code(err) != "host_not_listed" {
			t.Fatal(err)
		}
		if _, err := c.Nodes[0].AllowHost(ctx, s.host.IP(), "ann"); err != nil {
			t.Fatal(err)
		}
		c.Eventually("it is added", func() error { _, err := c.Nodes[0].AddRemoteAgent(ctx, in); return err })
		s.mu.Lock()
		s.cut = 1
		s.mu.Unlock()
		id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "translate", Target: "german", Input: json.RawMessage(`"hello"`)})
		first := "quorate-" + id + "-0 hello german"
		c.Eventually("the task to run remotely", func() error {
			if x := c.Nodes[0].MustTask(id); !strings.Contains(string(x.Progress), "WORKING") {
				return fmt.Errorf("%+v %v", x, s.all(""))
			}
			return nil
		})
		c.Leader(0).Stop() // the node that represents the agent
		left := c.Running()[0]
		s.all("TASK_STATE_COMPLETED")
		done := func(id string) func() error {
			return func() error {
				x, err := left.Task(context.Background(), id, 0)
				if err == nil && (x.State != "completed" || string(x.Result) != `"hallo"`) {
					err = fmt.Errorf("%s %s %s, sent %v", x.State, x.LastError, x.Result, s.all(""))
				}
				return err
			}
		}
		c.Eventually("another node brings the result", done(id))
		if sent := s.all(""); !slices.Equal(sent, []string{first}) {
			t.Errorf("sent %v", sent)
		}
		if x := left.MustTask(id); x.Attempts != 1 {
			t.Errorf("%d attempts; the lease should survive the node", x.Attempts)
		}

		s.all("TASK_STATE_FAILED")
		id = left.MustSubmit(api.TaskSpec{Action: "translate", Target: "german", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.2}})
		c.Eventually("the failed task to be sent again", func() error {
			if sent := s.all(""); len(sent) < 3 || !strings.HasPrefix(sent[2], "quorate-"+id+"-1 ") {
				return fmt.Errorf("%v", sent)
			}
			s.all("TASK_STATE_COMPLETED")
			return nil
		})
		c.Eventually("the retry to complete", done(id))
		s.checkInputRequired(ctx, c, left, done)
		s.checkRemoteCancel(ctx, c, "a task that ends here", left, func(id string) error { _, err := left.Cancel(ctx, id, "ann", ""); return err })
		s.checkRemoteCancel(ctx, c, "those of an agent that is removed", left, func(string) error { return left.Deregister(ctx, "translator") })
	})
}

// checkInputRequired checks that the agent's request for input can be answered.
func (s *mockA2AAgent) checkInputRequired(ctx context.Context, c *nodetest.Cluster, left *nodetest.Node, done func(string) func() error) {
	s.all("TASK_STATE_INPUT_REQUIRED")
	id := left.MustSubmit(api.TaskSpec{Action: "translate", Target: "german"})
	c.Eventually("the input request", func() error {
		if x := left.MustTask(id); !strings.Contains(string(x.Progress), `{"input_required":"says`) {
			return fmt.Errorf("%+v", x)
		}
		return nil
	})
	if _, err := left.SendMessage(ctx, api.Envelope{TaskID: id, Sender: api.Correspondent{Person: "ann"}, Recipient: api.Correspondent{AgentID: "translator"},
		Message: api.MessageBody{Payload: json.RawMessage(`{"text":"formal"}`)}}); err != nil {
		c.T().Fatal(err)
	}
	c.Eventually("completion after the reply", done(id))
	if sent := s.all(""); !strings.Contains(sent[len(sent)-1], " formal ") {
		c.T().Errorf("%v", sent)
	}
}

// checkRemoteCancel takes a task away from the agent and checks that it is canceled remotely.
func (s *mockA2AAgent) checkRemoteCancel(ctx context.Context, c *nodetest.Cluster, what string, left *nodetest.Node, take func(id string) error) {
	s.all("TASK_STATE_WORKING")
	id := left.MustSubmit(api.TaskSpec{Action: "translate", Target: "german"})
	c.Eventually("it is sent", func() error {
		if sent := s.all(""); !strings.Contains(sent[len(sent)-1], id) || !strings.Contains(string(left.MustTask(id).Progress), "WORKING") {
			return fmt.Errorf("%v", sent)
		}
		return nil
	})
	if err := take(id); err != nil {
		c.T().Fatal(err)
	}
	c.Eventually(what+": it is cancelled elsewhere", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if x := s.tasks["quorate-"+id+"-0"]; x.At("status.state") != "TASK_STATE_CANCELED" {
			return fmt.Errorf("%v", x)
		}
		return nil
	})
}

// An address that does not serve a valid A2A 1.0 agent card is rejected.
func TestInvalidRemoteAgents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		host := c.NewHost()
		for _, ip := range []string{host.IP(), n.Host.IP()} {
			if _, err := n.AllowHost(ctx, ip, "ann"); err != nil {
				t.Fatal(err)
			}
		}
		const at = `,"protocolBinding":"JSONRPC","protocolVersion":"1.0"}]`
		for what, card := range map[string]string{
			"no JSON": `<html>`, "nothing": ``, "an older version": `{"supportedInterfaces":[{"url":"OWN","protocolBinding":"JSONRPC","protocolVersion":"0.3"}],"skills":[{"id":"a"}]}`,
			"another host": `{"supportedInterfaces":[{"url":"` + host.Serve(http.NotFoundHandler()) + `"` + at + `,"skills":[{"id":"a"}]}`,
			"no skill":     `{"supportedInterfaces":[{"url":"OWN"` + at + `}`, "a skill of no name": `{"supportedInterfaces":[{"url":"OWN"` + at + `,"skills":[{"id":"* *"}]}`,
		} {
			own := host.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = w.Write([]byte(strings.ReplaceAll(card, "OWN", "http://"+r.Host)))
			}))
			if _, err := n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: own}); nodetest.Code(err) != "bad_agent_card" {
				t.Errorf("%s: %v", what, err)
			}
			host.Crash()
			if _, err := n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: own}); nodetest.Code(err) != "bad_agent_card" {
				t.Errorf("unreachable agent: %v", err)
			}
			host.Boot()
		}
		n.MustRegister("own", "translate:*")
		for _, own := range []string{n.URL, n.URL + "/.well-known/agent-card.json"} {
			if _, err := n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: own, AgentID: "loop"}); nodetest.Code(err) != "bad_agent_card" || !strings.Contains(err.Error(), "is this cluster") {
				t.Errorf("the cluster itself: %v", err)
			}
		}
		if list, err := n.Agents(ctx, api.AgentFilter{}); err != nil || len(list.Agents) != 1 {
			t.Errorf("%+v %v", list, err)
		}
	})
}

// The agent is added by its endpoint, and has a patch version and protobuf field names on its card.
func TestRemoteRateLimitUsesNoAttempt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		var rejected, done atomic.Int32
		until, mux := time.Now().Add(110*time.Second), http.NewServeMux()
		mux.HandleFunc("/.well-known/agent-card.json", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"supported_interfaces":[{"url":"http://%s/a2a/rpc","protocol_binding":"JSONRPC","protocol_version":"1.0.0"}],"skills":[{"id":"pay"}]}`, r.Host)
		})
		mux.HandleFunc("/a2a/rpc", func(w http.ResponseWriter, _ *http.Request) {
			if time.Now().Before(until) {
				rejected.Add(1)
				w.Header().Set("Retry-After", "20")
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			done.Add(1)
			fmt.Fprint(w, `{"result":{"message":{"parts":[{"text":"paid"}]}}}`)
		})
		origin, _ := c.Mock(mux)
		n := c.Nodes[0]
		if _, err := n.AddRemoteAgent(t.Context(), api.NewRemoteAgent{URL: origin + "/other", AgentID: "far"}); nodetest.Code(err) != "bad_agent_card" {
			t.Errorf("the card of another endpoint: %v", err)
		}
		if _, err := n.AddRemoteAgent(t.Context(), api.NewRemoteAgent{URL: origin + "/a2a/rpc", AgentID: "far"}); err != nil {
			t.Fatal(err)
		}
		var ids []string
		for _, task := range []api.TaskSpec{{Guarantee: "best_effort"}, {}, {Guarantee: "exactly_once", IdempotencyKey: "k", Verify: json.RawMessage(`{"person":"ann"}`)}} {
			task.Action, task.Target = "pay", "it"
			ids = append(ids, n.MustSubmit(task))
			_, _ = n.Approve(t.Context(), ids[len(ids)-1], api.Judgement{By: "boss"}) // only the effect needs it
			c.Advance(3 * time.Second)
		}
		if rejected.Load() != 1 {
			t.Errorf("%d requests before Retry-After", rejected.Load())
		}
		c.Advance(140 * time.Second)
		for _, id := range ids {
			if x := n.MustTask(id); x.State != "completed" || done.Load() != 3 || rejected.Load() > 18 {
				t.Errorf("%s is %s (%s); %d done, %d rejected", x.Guarantee, x.State, x.LastError, done.Load(), rejected.Load())
			}
		}
	})
}
