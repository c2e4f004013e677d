package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// stranger is a mock A2A agent that records every message.
type stranger struct {
	*httptest.Server
	mu    sync.Mutex
	cut   int                // number of SendMessage responses to drop
	tasks map[string]*object // by context ID
	sent  []string           // messages, in order
	ends  string             // state that new tasks take
}

func newStranger(t *testing.T) *stranger {
	s := &stranger{tasks: map[string]*object{}, ends: "TASK_STATE_WORKING"}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *stranger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Method == http.MethodGet {
		fmt.Fprintf(w, `{"name":"x","description":"translates","version":"1","supportedInterfaces":[{"url":%q,"protocolBinding":"JSONRPC","protocolVersion":"1.0"}],"securitySchemes":{"key":{"apiKeySecurityScheme":{"location":"header","name":"x-own-key"}}},"skills":[{"id":"translate","name":"t","description":"","tags":[]}]}`, s.URL+"/rpc")
		return
	}
	var in struct {
		Method string
		Params object
	}
	if json.NewDecoder(r.Body).Decode(&in) != nil || r.Header.Get("X-Own-Key") != "hers" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	answer := func(v any) {
		_ = json.NewEncoder(w).Encode(object{"jsonrpc": "2.0", "id": 1, "result": v})
	}
	switch in.Method {
	case "SendMessage":
		at := in.Params.at("message.contextId")
		if id := in.Params.at("message.taskId"); id != "" { // a reply to the agent's question
			at = strings.TrimPrefix(id, "r-")
			(*s.tasks[at])["status"] = object{"state": "TASK_STATE_WORKING"}
			s.ends = "TASK_STATE_COMPLETED"
		}
		s.sent = append(s.sent, in.Params.at("message.messageId")+" "+in.Params.at("message.parts.0.text")+" "+in.Params.at("message.metadata.target"))
		if s.tasks[at] == nil {
			s.tasks[at] = &object{"id": "r-" + at, "contextId": at}
		}
		s.set(s.ends)
		if s.cut > 0 {
			s.cut--
			panic(http.ErrAbortHandler) // processed, but the response is lost
		}
		answer(object{"task": s.tasks[at]})
	case "ListTasks":
		list := []*object{}
		if t := s.tasks[in.Params.at("contextId")]; t != nil {
			list = append(list, t)
		}
		answer(object{"tasks": list})
	case "GetTask", "CancelTask":
		for _, t := range s.tasks {
			if t.at("id") == in.Params.at("id") {
				if in.Method == "CancelTask" {
					(*t)["status"] = object{"state": "TASK_STATE_CANCELED"}
				}
				answer(t)
			}
		}
	}
}

// set moves all working tasks to a state.
func (s *stranger) set(state string) {
	for _, t := range s.tasks {
		if t.at("status.state") == "" || t.at("status.state") == "TASK_STATE_WORKING" {
			(*t)["status"] = object{"state": state, "message": object{"messageId": "q", "role": "ROLE_AGENT", "parts": []object{{"text": "says " + state}}}}
			if state == "TASK_STATE_COMPLETED" {
				(*t)["artifacts"] = []object{{"artifactId": "a", "parts": []object{{"text": "hallo"}}}}
			}
		}
	}
}

func (s *stranger) all(state string) (sent []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state != "" {
		s.ends = state
		s.set(state)
	}
	return slices.Clone(s.sent)
}

// A remote agent receives each task once, even if a response is lost or the node that represents it
// stops.
func TestRemoteAgents(t *testing.T) {
	t.Parallel()
	c, s := startCluster(t, 3, nil), newStranger(t)
	c.allKnown()
	ctx := api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownClaim})
	in := api.NewRemoteAgent{URL: s.URL, AgentID: "translator", Token: "hers"}
	if _, err := c.nodes[0].AddRemoteAgent(ctx, in); code(err) != "host_not_listed" {
		t.Fatal(err)
	}
	if _, err := c.nodes[0].AllowHost(ctx, "127.0.0.1", "ann"); err != nil {
		t.Fatal(err)
	}
	c.eventually("it is added", func() error { _, err := c.nodes[0].AddRemoteAgent(ctx, in); return err })
	s.mu.Lock()
	s.cut = 1
	s.mu.Unlock()
	id := c.submit(c.nodes[0], api.TaskSpec{Action: "translate", Target: "german", Input: json.RawMessage(`"hello"`)})
	first := "quorate-" + id + "-0 hello german"
	c.eventually("the task is under way elsewhere", func() error {
		if x := c.task(c.nodes[0], id); !strings.Contains(string(x.Progress), "WORKING") {
			return fmt.Errorf("%+v %v", x, s.all(""))
		}
		return nil
	})
	leader, _ := c.nodes[0].core.Load().Leaders.Of(0)
	i := slices.IndexFunc(c.nodes, func(n *Node) bool { return n.id.RaftID == leader })
	if err := c.nodes[i].Close(); err != nil { // the node that represents the agent
		t.Fatal(err)
	}
	left := c.nodes[(i+1)%3]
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
	c.eventually("another node brings the result", done(id))
	if sent := s.all(""); !slices.Equal(sent, []string{first}) {
		t.Errorf("sent %v", sent)
	}
	if x := c.task(left, id); x.Attempts != 1 {
		t.Errorf("%d attempts: the lease outlives the node", x.Attempts)
	}

	s.all("TASK_STATE_FAILED")
	id = c.submit(left, api.TaskSpec{Action: "translate", Target: "german", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.2}})
	c.eventually("a failed one is sent anew", func() error {
		if sent := s.all(""); len(sent) < 3 || !strings.HasPrefix(sent[2], "quorate-"+id+"-1 ") {
			return fmt.Errorf("%v", sent)
		}
		s.all("TASK_STATE_COMPLETED")
		return nil
	})
	c.eventually("and done", done(id))
	s.asks(ctx, c, left, done)
	s.stops(ctx, c, "a task that ends here", left, func(id string) error { _, err := left.Cancel(ctx, id, "ann", ""); return err })
	s.stops(ctx, c, "those of an agent that is removed", left, func(string) error { return left.Deregister(ctx, "translator") })
}

// asks checks that the agent's request for input can be answered.
func (s *stranger) asks(ctx context.Context, c *testCluster, left *Node, done func(string) func() error) {
	s.all("TASK_STATE_INPUT_REQUIRED")
	id := c.submit(left, api.TaskSpec{Action: "translate", Target: "german"})
	c.eventually("its question is shown", func() error {
		if x := c.task(left, id); !strings.Contains(string(x.Progress), `{"input_required":"says`) {
			return fmt.Errorf("%+v", x)
		}
		return nil
	})
	if _, err := left.SendMessage(ctx, api.Envelope{TaskID: id, Sender: api.Correspondent{Person: "ann"}, Recipient: api.Correspondent{AgentID: "translator"},
		Message: api.MessageBody{Payload: json.RawMessage(`"formal"`)}}); err != nil {
		c.t.Fatal(err)
	}
	c.eventually("and done once it is answered", done(id))
	if sent := s.all(""); !strings.Contains(sent[len(sent)-1], " formal ") {
		c.t.Errorf("%v", sent)
	}
}

// stops takes a task away from the agent and checks that it is canceled remotely.
func (s *stranger) stops(ctx context.Context, c *testCluster, what string, left *Node, take func(id string) error) {
	s.all("TASK_STATE_WORKING")
	id := c.submit(left, api.TaskSpec{Action: "translate", Target: "german"})
	c.eventually("it is sent", func() error {
		if sent := s.all(""); !strings.Contains(sent[len(sent)-1], id) || !strings.Contains(string(c.task(left, id).Progress), "WORKING") {
			return fmt.Errorf("%v", sent)
		}
		return nil
	})
	if err := take(id); err != nil {
		c.t.Fatal(err)
	}
	c.eventually(what+": it is cancelled elsewhere", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if x := s.tasks["quorate-"+id+"-0"]; x.at("status.state") != "TASK_STATE_CANCELED" {
			return fmt.Errorf("%v", x)
		}
		return nil
	})
}

// An address that does not serve a valid A2A 1.0 agent card is rejected.
func TestInvalidRemoteAgents(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	n, ctx := c.nodes[0], t.Context()
	if _, err := n.AllowHost(ctx, "127.0.0.1", "ann"); err != nil {
		t.Fatal(err)
	}
	const at = `,"protocolBinding":"JSONRPC","protocolVersion":"1.0"}]`
	for what, card := range map[string]string{
		"no JSON": `<html>`, "nothing": ``, "an older version": `{"supportedInterfaces":[{"url":"OWN","protocolBinding":"JSONRPC","protocolVersion":"0.3"}],"skills":[{"id":"a"}]}`,
		"another host": `{"supportedInterfaces":[{"url":"` + listen(t).URL + `"` + at + `,"skills":[{"id":"a"}]}`,
		"no skill":     `{"supportedInterfaces":[{"url":"OWN"` + at + `}`, "a skill of no name": `{"supportedInterfaces":[{"url":"OWN"` + at + `,"skills":[{"id":"* *"}]}`,
	} {
		var own *httptest.Server
		own = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte(strings.ReplaceAll(card, "OWN", own.URL)))
		}))
		if _, err := n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: own.URL}); code(err) != "bad_agent_card" {
			t.Errorf("%s: %v", what, err)
		}
		own.Close()
		if _, err := n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: own.URL}); code(err) != "bad_agent_card" {
			t.Errorf("nobody there: %v", err)
		}
	}
	c.register(n, "own", "translate:*")
	for _, own := range []string{"http://" + n.APIAddr(), "http://" + n.APIAddr() + "/.well-known/agent-card.json"} {
		if _, err := n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: own, AgentID: "loop"}); code(err) != "bad_agent_card" || !strings.Contains(err.Error(), "is this cluster") {
			t.Errorf("the cluster itself: %v", err)
		}
	}
	if list, err := n.Agents(ctx, api.AgentFilter{}); err != nil || len(list.Agents) != 1 {
		t.Errorf("%+v %v", list, err)
	}
}
