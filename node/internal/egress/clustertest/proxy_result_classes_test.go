//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	patientRecord = `"Ann has flu"`
	specialClass  = `{"data_classification":"special_category"}`
	exportPack    = `
pack: exports
version: "1"
rules:
  - id: no-special-export
    trigger: {verbs: ["export:*"], data_classification: [special_category]}
    validations:
      - {field: input.consent, type: string}
    on_violation: refuse
    message: an export needs consent
`
)

// clinic is a cluster whose credential "models" allows only public and internal data.
type clinic struct {
	metered
	count int
}

// holder is an agent with a capability of its own, and its lease.
type holder struct {
	api.Lease
	agent string
}

func inClinic(t *testing.T, nodes int, test func(*testing.T, *clinic)) {
	o := nodetest.Options{Nodes: nodes, Shards: 4, Secure: true, LogRetain: 4, Config: func(c *node.Config) { c.TaskRetention = time.Minute }}
	runMeteredWith(t, o, func(http.ResponseWriter, *http.Request) {}, func(t *testing.T, m metered) {
		m.put(api.NewCredential{DataClasses: []string{"public", "internal"}})
		m.ExpectCode("", nodetest.Err(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, DefaultDataClass: "internal"})))
		m.ExpectCode("", nodetest.Err(m.Admin.PutPack(t.Context(), exportPack, "")))
		m.ExpectCode("", nodetest.Err(m.Admin.BindFleet(t.Context(), api.DefaultFleet, []string{"exports@1"}, "")))
		test(t, &clinic{metered: m})
	})
}

// spec returns a task for a new agent, whose ID is the task's target.
func (c *clinic) spec(compliance string) api.TaskSpec {
	c.count++
	agent := fmt.Sprint("b-", c.count)
	m := c.Manifest(agent, "work:"+agent)
	m.Heartbeat = 300
	c.ExpectCode("", nodetest.Err(c.Admin.Register(c.T().Context(), m)))
	return api.TaskSpec{Action: "work", Target: agent, LeaseSeconds: 3600, Compliance: json.RawMessage(compliance)}
}

func (c *clinic) hold(s api.TaskSpec) holder { return holder{c.Nodes[0].MustLease(s.Target), s.Target} }

func (c *clinic) start(compliance string) holder {
	s := c.spec(compliance)
	c.Submit(s)
	return c.hold(s)
}

func (c *clinic) complete(h holder, result string) { c.Nodes[0].MustComplete(h.agent, h.Lease, result) }

func (c *clinic) save(h holder, r api.StepRequest) api.Step {
	c.T().Helper()
	page, err := c.Admin.SaveSteps(c.T().Context(), h.TaskID, api.StepsRequest{AgentID: h.agent, Epoch: h.Epoch, Steps: []api.StepRequest{r}})
	if err != nil {
		c.T().Fatal(err)
	}
	return page.Steps[0]
}

// call runs a child with work, and returns as soon as its parent has the outcome.
func (c *clinic) call(parent holder, s api.TaskSpec, work func(holder)) {
	step := api.StepRequest{Name: s.Target, Task: &s}
	if c.save(parent, step).State == api.StepOpen {
		work(c.hold(s))
	}
	for c.save(parent, step).State == api.StepOpen {
		c.Advance(5 * time.Millisecond)
	}
}

func (c *clinic) lookUp(h holder) { c.complete(h, patientRecord) }

// request sends a request of a holder's handler.
func (c *clinic) request(h holder, method, path, body string) {
	c.T().Helper()
	if status, text := c.Nodes[0].Fetch(method, path, c.AdminToken, body, api.CreatorHeader, h.TaskID); status != http.StatusOK {
		c.T().Fatalf("%s %s: %d %s", method, path, status, text)
	}
}

// runKey has a sensitive message write a key's state, and returns the query that names both.
func (c *clinic) runKey() string {
	s := c.spec(specialClass)
	receipt, err := c.Admin.SendKeyed(c.T().Context(), api.KeyedSend{Task: s, Key: "ann", Name: "visit"})
	c.ExpectCode("", err)
	h := c.hold(s)
	c.save(h, api.StepRequest{Name: "chart", Publish: true, Value: json.RawMessage(`{"chart":` + patientRecord + `}`)})
	c.lookUp(h)
	return "?capability=work:" + s.Target + "&key=ann&message=" + receipt.Message
}

// expectSensitive checks every control that reads the classes of a holder's task, on every node.
func (c *clinic) expectSensitive(h holder, want bool) {
	t := c.T()
	t.Helper()
	for _, n := range c.Running() {
		status, body := n.Fetch("POST", "/v1/proxy/models/v1/messages", c.token, `{"model":"m"}`, "X-Quorate-Task", h.TaskID)
		refused := status == http.StatusForbidden && strings.Contains(body, "special_category")
		if refused != want || !refused && status != http.StatusOK {
			t.Errorf("a model call got %d %s, want a refusal: %t", status, body, want)
		}
		_, err := n.ClientWith(c.AdminToken).Submit(t.Context(), api.TaskSpec{Action: "export", Target: "x", CreatorTaskID: h.TaskID})
		if (nodetest.Code(err) == "rule_violated") != want {
			t.Errorf("an export got %v, want a refusal: %t", err, want)
		}
	}
	if task := c.Task(h.TaskID); (task.Provenance.DataClass == "special_category") != want {
		t.Errorf("the task has %+v, want the class: %t", task.Provenance, want)
	}
}

// Each way gives a task data of a sensitive task.
var waysToRead = map[string]func(*clinic, holder){
	"child": func(c *clinic, h holder) { c.call(h, c.spec(specialClass), c.lookUp) },
	"child in another shard": func(c *clinic, h holder) {
		s := c.spec(specialClass)
		for i := 0; c.Nodes[0].Router().HomeShard(api.DefaultFleet, s.IdempotencyKey) == c.ShardOf(h.TaskID) || i == 0; i++ {
			s.IdempotencyKey = fmt.Sprint(h.TaskID, i)
		}
		c.call(h, s, c.lookUp)
	},
	"grandchild": func(c *clinic, h holder) {
		c.call(h, c.spec(""), func(child holder) {
			c.call(child, c.spec(specialClass), c.lookUp)
			c.lookUp(child)
		})
	},
	"finished child of another task": func(c *clinic, h holder) {
		s := c.spec(specialClass)
		s.IdempotencyKey = h.TaskID + "/shared"
		c.call(c.start(""), s, c.lookUp)
		c.call(h, s, func(holder) {})
	},
	"error of an anonymising child": func(c *clinic, h holder) {
		s := c.spec("")
		declare(c.Cluster, s.Target, `{"data_classification":"special_category","result_classification":"internal"}`)
		c.call(h, s, func(child holder) {
			c.Settle(child.agent, child.Lease, api.Settlement{Verdict: api.VerdictFail, Error: "Ann has flu", NoRetry: true})
		})
	},
	"result class that only the caller names": func(c *clinic, h holder) {
		c.call(h, c.spec(`{"data_classification":"special_category","result_classification":"internal"}`), c.lookUp)
	},
	"task by ID": func(c *clinic, h holder) {
		other := c.start(specialClass)
		c.lookUp(other)
		c.request(h, "GET", "/v1/tasks/"+other.TaskID+"?wait=1s", "")
	},
	"list of tasks": func(c *clinic, h holder) {
		c.lookUp(c.start(specialClass))
		c.request(h, "GET", "/v1/tasks?state=completed&limit=1", "")
	},
	"steps of another task": func(c *clinic, h holder) {
		other := c.start(specialClass)
		c.save(other, api.StepRequest{Name: "chart", Value: json.RawMessage(patientRecord)})
		c.request(h, "GET", "/v1/tasks/"+other.TaskID+"/steps", "")
	},
	"log of another task": func(c *clinic, h holder) {
		other := c.start(specialClass)
		c.Nodes[0].Fetch("POST", "/v1/tasks/"+other.TaskID+"/logs", c.AdminToken, fmt.Sprintf(`{"agent_id":%q,"epoch":%d,"text":%s}`, other.agent, other.Epoch, patientRecord))
		c.request(h, "GET", "/v1/tasks/"+other.TaskID+"/logs", "")
	},
	"published value": func(c *clinic, h holder) {
		other := c.start(specialClass)
		c.save(other, api.StepRequest{Name: "chart", Publish: true, Value: json.RawMessage(`{"chart":` + patientRecord + `}`)})
		c.request(h, "GET", "/v1/tasks/"+other.TaskID+"/values", "")
	},
	"signal": func(c *clinic, h holder) {
		c.request(c.start(specialClass), "POST", "/v1/tasks/"+h.TaskID+"/signals", `{"name":"chart","value":`+patientRecord+`}`)
	},
	"keyed reply":  func(c *clinic, h holder) { c.request(h, "GET", "/v1/keyed/reply"+c.runKey()+"&outcome=true", "") },
	"keyed state":  func(c *clinic, h holder) { c.request(h, "GET", "/v1/keyed"+withoutMessage(c.runKey()), "") },
	"keyed values": func(c *clinic, h holder) { c.request(h, "GET", "/v1/keyed/values"+withoutMessage(c.runKey()), "") },
}

func withoutMessage(query string) string { return query[:strings.Index(query, "&message=")] }

// No way gives a task sensitive data.
var waysToReadNothing = map[string]func(*clinic, holder){
	"internal child": func(c *clinic, h holder) { c.call(h, c.spec(""), c.lookUp) },
	"null result": func(c *clinic, h holder) {
		c.call(h, c.spec(specialClass), func(child holder) { c.complete(child, "null") })
	},
	"anonymising child": func(c *clinic, h holder) {
		s := c.spec("")
		declare(c.Cluster, s.Target, `{"result_classification":"internal"}`)
		c.call(h, s, func(child holder) {
			c.call(child, c.spec(specialClass), c.lookUp)
			c.expectSensitive(child, true)
			c.complete(child, `"a patient has flu"`)
			c.request(h, "GET", "/v1/tasks/"+child.TaskID, "")
		})
	},
	"status of an open task": func(c *clinic, h holder) { c.request(h, "GET", "/v1/tasks/"+c.start(specialClass).TaskID, "") },
	"connection test": func(c *clinic, h holder) {
		s := c.spec(specialClass)
		s.SessionID = "visit"
		c.Submit(s)
		c.lookUp(c.hold(s))
		c.request(h, "GET", "/v1/tasks?session_id=visit&limit=1", "")
	},
	"list without outcomes": func(c *clinic, h holder) {
		c.start(specialClass)
		c.request(h, "GET", "/v1/tasks", "")
	},
	"viewer who names the task": func(c *clinic, h holder) {
		other := c.start(specialClass)
		c.lookUp(other)
		viewer := c.ClientIn("", "viewer", api.RoleViewer)
		c.ExpectCode("", nodetest.Err(viewer.Task(api.WithCreator(c.T().Context(), h.TaskID), other.TaskID, 0)))
	},
}

func TestReaderTakesOnSensitiveClasses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for want, ways := range map[bool]map[string]func(*clinic, holder){true: waysToRead, false: waysToReadNothing} {
		for name, read := range ways {
			t.Run(name, func(t *testing.T) {
				inClinic(t, 3, func(t *testing.T, c *clinic) {
					h := c.start("")
					c.expectSensitive(h, false) // fills the caches
					read(c, h)
					c.expectSensitive(h, want)
				})
			})
		}
	}
}

func TestClassesOfAResultLast(t *testing.T) {
	inClinic(t, 3, func(t *testing.T, c *clinic) {
		ctx, s := t.Context(), c.spec("")
		c.Submit(s)
		h := c.hold(s)
		source := c.start(specialClass) // retention would keep a child for as long as its caller runs
		c.lookUp(source)
		c.request(h, "GET", "/v1/tasks/"+source.TaskID, "")
		c.ExpectCode("", nodetest.Err(c.Admin.Continue(ctx, h.TaskID, api.ContinueRequest{AgentID: h.agent, Epoch: h.Epoch})))
		c.Advance(3 * time.Minute)
		c.ExpectCode("task_not_found", nodetest.Err(c.Admin.Task(ctx, source.TaskID, 0)))
		c.RestartAll()
		c.MoveLeaders(c.ShardOf(h.TaskID))
		h = c.hold(s)
		c.expectSensitive(h, true)

		c.Settle(h.agent, h.Lease, api.Settlement{Verdict: api.VerdictFail, Error: "broken", NoRetry: true})
		c.ExpectCode("", nodetest.Err(c.Admin.Retry(ctx, h.TaskID)))
		h = c.hold(s)
		c.expectSensitive(h, true)

		c.lookUp(h)
		c.ExpectCode("", nodetest.Err(c.Admin.Fork(ctx, h.TaskID, api.ForkRequest{})))
		c.expectSensitive(c.hold(s), true)
		c.VerifyLedgers()
	})
}

// A run that reads a sensitive result still receives its key's ordinary messages, and passes the class to the next run.
func TestKeyedRunKeepsTheClassesOfAResult(t *testing.T) {
	inClinic(t, 1, func(t *testing.T, c *clinic) {
		s := c.spec("")
		send := func(name string) {
			c.ExpectCode("", nodetest.Err(c.Admin.SendKeyed(t.Context(), api.KeyedSend{Task: s, Key: "ann", Name: name})))
		}
		send("first")
		h := c.hold(s)
		c.call(h, c.spec(specialClass), c.lookUp)
		send("second")
		if step := c.save(h, api.StepRequest{Name: "second#1", Signal: true}); step.State != api.StepDone {
			t.Errorf("the run has %+v, want the second message", step)
		}
		c.lookUp(h)
		send("third")
		c.expectSensitive(c.hold(s), true)
	})
}
