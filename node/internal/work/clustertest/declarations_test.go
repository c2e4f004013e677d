//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/work/declaration"
)

var declaringCluster = nodetest.Options{Shards: 4, Secure: true}

// mailer is an agent of the fleet shop that serves send:*.
type mailer struct {
	*client.Client
	c     *nodetest.Cluster
	token string
}

func newMailer(c *nodetest.Cluster) *mailer {
	cl, token := c.Nodes[0].ClientAs(api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}, FleetID: "shop"})
	check(cl.Register(c.T().Context(), c.Manifest("mailer", "send:*", "run:order")))(c.T())
	return &mailer{Client: cl, c: c, token: token.Token}
}

// declare sends declarations and returns the warnings, one a line.
func (m *mailer) declare(list ...api.Declaration) string {
	t := m.c.T()
	t.Helper()
	return strings.Join(check(m.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "mailer", Declarations: list}))(t).Warnings, "\n")
}

// submit creates a task of send:mail with the given JSON members.
func (m *mailer) submit(members string) api.Task {
	m.c.T().Helper()
	return m.c.Task(m.c.Submit(mailWith[api.TaskSpec](`"fleet_id":"shop",` + members)))
}

// mailWith returns a task or declaration of send:mail with the given JSON members, which may replace the capability.
func mailWith[T any](members string) (v T) {
	if err := json.Unmarshal([]byte(strings.TrimSuffix(`{"action":"send","target":"mail",`+members, ",")+"}"), &v); err != nil {
		panic(err)
	}
	return v
}

var mailOptions = mailWith[api.Declaration]

const mailEffect = `"guarantee":"exactly_once","verify":{"person":"*"},"approval":{"approvers":2}`

func TestDeclarationHoldsForEverySubmitter(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		check(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "shop", AutoApprove: []string{"send:*"}}))(t)
		check(m.PutLimit(t.Context(), api.Limit{Name: "mail", RunningEach: 1}))(t)
		expect(t, "the warnings", m.declare(mailOptions(mailEffect+`,"retry_policy":{"max_retries":0},"lease_seconds":7,"priority":"high",
			"attempt_timeout_seconds":9,"deadline_seconds":3600,"limit":"mail","limit_key_field":"c"`)), "")
		const task = `{"action":"send","target":"mail","input":{"c":"acme"}}`
		for _, r := range [][3]string{
			{"POST", "/v1/tasks", task},
			{"POST", "/v1/tasks", "[" + task + "," + task + "]"},
			{"POST", "/wwa/v1/coordination/distribute-work", task},
			{"POST", "/mcp", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"submit_task","arguments":{"do":"send:mail","key":"k","input":{"c":"acme"}}}}`},
			{"POST", "/a2a", `{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"configuration":{"returnImmediately":true},
				"message":{"messageId":"m","role":"ROLE_USER","parts":[{"data":{"c":"acme"}}],"metadata":{"skill":"send:mail"}}}}`},
			{"PUT", "/v1/schedules/mail", `{"cron":"* * * * * *","task":` + task + `}`},
		} {
			status, response := c.Nodes[2].Fetch(r[0], r[1], m.token, r[2], "Accept", "application/json, text/event-stream")
			if status >= 300 || strings.Contains(response, `"error"`) {
				t.Fatalf("%s: %d %s", r[1], status, response)
			}
		}
		c.Advance(5 * time.Second)
		all := check(m.Tasks(t.Context(), api.TaskFilter{}))(t).Tasks
		expect(t, "the number of tasks", len(all), 7)
		for _, x := range all {
			got := fmt.Sprintln(x.State, x.Guarantee, x.ApproversNeeded, *x.RetryPolicy.MaxRetries, x.LeaseSeconds, x.Priority, x.AttemptTimeoutSeconds,
				x.Deadline.Sub(x.CreatedAt).Round(time.Minute), x.Limit)
			expect(t, "task "+x.IdempotencyKey, got, "awaiting_approval exactly_once 2 0 7 high 9 1h0m0s &{mail acme}\n")
		}
	})
}

func TestDeclarationMakesAChildAnEffect(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		m.declare(mailOptions(mailEffect))
		m.submit(`"action":"run","target":"order"`)
		l := c.Lease("mailer")
		r := api.StepsRequest{AgentID: "mailer", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "mail", Task: new(mailWith[api.TaskSpec](""))}}}
		child := c.AwaitState(check(m.SaveSteps(t.Context(), l.TaskID, r))(t).Steps[0].TaskID, "awaiting_approval")
		expect(t, "the child's approvers", child.ApproversNeeded, 2)
		m.declare(mailOptions(mailEffect + `,"lease_seconds":5`))
		expect(t, "the replayed child", check(m.SaveSteps(t.Context(), l.TaskID, r))(t).Steps[0].TaskID, child.TaskID)
	})
}

func TestDeclarationHoldsForAnUndoTask(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		m.declare(mailOptions(`"lease_seconds":7,"deadline_seconds":5`))
		m.submit(`"action":"run","target":"order"`)
		l := c.Lease("mailer")
		steps := []api.StepRequest{{Name: "pay", Value: []byte("1")}, {Name: "pay!undo", Undo: true, Task: new(mailWith[api.TaskSpec](""))}}
		check(m.SaveSteps(t.Context(), l.TaskID, api.StepsRequest{AgentID: "mailer", Epoch: l.Epoch, Steps: steps}))(t)
		c.Advance(10 * time.Second) // the declared deadline must not count from here
		c.Settle("mailer", l, api.Settlement{Verdict: api.VerdictFail, NoRetry: true})
		undo := c.Lease("mailer")
		expect(t, "the undo task's lease", undo.LeaseSeconds, 7)
		c.Settle("mailer", undo, api.Settlement{Verdict: api.VerdictComplete})
		c.AwaitState(l.TaskID, "rolled_back")
	})
}

func TestDeclarationFillsOnlyUnsetFields(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		long := `"target":"` + strings.Repeat("x", 200) + `"`
		m.declare(mailOptions(`"retry_policy":{"max_retries":8,"initial_delay_seconds":4}`), mailOptions(`"target":"plain"`),
			mailOptions(`"target":"*","retry_policy":{"max_retries":5},"deadline_seconds":60`), mailOptions(long+`,"retry_policy":{"max_retries":6}`))
		cases := [][2]string{
			{`"input":1`, "8 4"},
			{`"input":2`, "8 4"}, // from the batch's template
			{`"retry_policy":{"max_retries":0}`, "0 4"},
			{`"action":"send@v2"`, "8 4"},
			{`"target":"fax","not_before":"` + time.Now().Add(time.Hour).Format(time.RFC3339) + `"`, "5 1"},
			{`"target":"plain"`, "3 1"},
			{`"fleet_id":"other"`, "3 1"},
			{long, "6 1"},
		}
		var specs []api.TaskSpec
		for _, x := range cases {
			specs = append(specs, mailWith[api.TaskSpec](`"fleet_id":"shop",`+x[0]))
		}
		for i, v := range check(c.Nodes[1].Submit(t.Context(), specs, "ann"))(t) {
			expect(t, "the error with "+cases[i][0], v.Error, nil)
			p := c.Task(v.TaskID).RetryPolicy
			expect(t, "the retry policy with "+cases[i][0], fmt.Sprint(*p.MaxRetries, p.InitialDelaySeconds), cases[i][1])
		}
		expect(t, "the retry policy in the caller's slice", specs[0].RetryPolicy, nil)
	})
}

func TestDeclarationLoosensNothing(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		m.declare(mailOptions(mailEffect))
		for members, want := range map[string]int{`"approval":{"approvers":1}`: 2, `"approval":null`: 2, `"approval":{"approvers":3}`: 3, `"guarantee":"best_effort"`: 2} {
			x := m.submit(members)
			expect(t, "the approvers with "+members, x.ApproversNeeded, want)
			expect(t, "the guarantee with "+members, x.Guarantee, "exactly_once")
		}
		c.ExpectCode("invalid_terms", nodetest.Err(m.Submit(t.Context(), mailWith[api.TaskSpec](`"approval":{"aprovers":3}`))))
		for _, x := range []struct{ fleet, declared, want string }{{"pii", "public", "pii"}, {"pii", "other", "pii"}, {"internal", "public", "internal"}, {"internal", "pii", "pii"}} {
			check(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "shop", DefaultDataClass: x.fleet}))(t)
			warnings := m.declare(mailOptions(`"compliance":{"data_classification":"` + x.declared + `"}`))
			expect(t, fmt.Sprint("a warning for ", x), warnings != "", x.declared != x.want)
			expect(t, fmt.Sprint("the declared class for ", x), strings.Contains(string(m.submit("").Compliance), x.declared), x.declared == x.want)
		}
	})
}

func TestDeclarationLimitAppliesWhileItExists(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		d := mailOptions(`"limit":"mail","limit_key_field":"c"`)
		expect(t, "a warning", strings.Contains(m.declare(d), "until it exists"), true)
		expect(t, "the state without the limit", m.submit("").State, "ready")
		check(m.PutLimit(t.Context(), api.Limit{Name: "mail", RunningEach: 1}))(t)
		expect(t, "the warnings", m.declare(d), "")
		for input, want := range map[string]string{`{"c":"a"}`: "a", `{"c":17}`: "17", `{"c":null}`: "", `{"C":"a"}`: "", `[]`: ""} {
			expect(t, "the key of "+input, m.submit(`"input":`+input).Limit.Key, want)
		}
		expect(t, "the length of a hashed key", len(m.submit(`"input":{"c":"`+strings.Repeat("x", 300)+`"}`).Limit.Key), 64)
		expect(t, "the submitter's key", m.submit(`"input":{"c":"a"},"limit":{"name":"mail","key":"own"}`).Limit.Key, "own")
	})
}

func TestDeclarationChangeKeepsIdempotencyKeys(t *testing.T) {
	o := declaringCluster
	o.Config = func(cfg *node.Config) { cfg.TaskRetention = time.Minute }
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		check(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "shop", AutoApprove: []string{"send:*"}}))(t)
		check(m.PutLimit(t.Context(), api.Limit{Name: "mail", Running: 1}))(t)
		const effect = `"guarantee":"exactly_once","verify":{"person":"*"},`
		const tuning = `"retry_policy":{"max_retries":9},"lease_seconds":5,"attempt_timeout_seconds":8,"priority":"low"`
		submit := func(members string) (api.SubmitVerdict, error) {
			return m.Submit(t.Context(), mailWith[api.TaskSpec](`"idempotency_key":"k","input":{"c":"a"},`+members))
		}
		id := check(submit(effect))(t).TaskID
		expect(t, "the task after the submitter's options changed", check(submit(effect+tuning))(t).TaskID, id)
		for _, options := range []string{"", mailEffect, tuning + `,"deadline_seconds":60,"limit":"mail","limit_key_field":"c"`} {
			m.declare(mailOptions(effect + options))
			expect(t, "the task after declaring "+options, check(submit(""))(t).TaskID, id)
			c.ExpectCode("idempotency_key_reused", nodetest.Err(submit(`"input":2`)))
		}
		expect(t, "the stored lease", c.Task(id).LeaseSeconds, 60)
		c.Settle("mailer", c.Lease("mailer"), api.Settlement{Verdict: api.VerdictComplete})
		c.Advance(3 * time.Minute)
		c.ExpectCode("task_not_found", nodetest.Err(m.Task(t.Context(), id, 0)))
		expect(t, "the evicted task", check(submit(""))(t).TaskID, id)
		c.ExpectCode("idempotency_key_reused", nodetest.Err(submit(`"input":2`)))
	})
}

func TestDeclarationOfTheLastWorkerWins(t *testing.T) {
	o := declaringCluster
	o.Latency = 5 * time.Millisecond
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		stored := func() []api.StoredDeclaration { return check(m.Declarations(t.Context(), ""))(t).Declarations }
		m.declare(mailOptions(""))
		expect(t, "the number of declarations without options", len(stored()), 0)
		asAdmin := &mailer{Client: c.Admin, c: c}
		asAdmin.declare(mailOptions(`"lease_seconds":9`))
		for i, n := range c.Nodes {
			m.declare(mailOptions(fmt.Sprint(`"lease_seconds":`, i+1)))
			id := n.MustSubmit(mailWith[api.TaskSpec](`"fleet_id":"shop"`))
			expect(t, "the lease at "+n.ID, c.Task(id).LeaseSeconds, float64(i+1))
		}
		before := stored()[0]
		m.declare(before.Declaration)
		expect(t, "the time of an unchanged declaration", stored()[0].UpdatedAt, before.UpdatedAt)
		c.Nodes[1].Stop()
		c.Nodes[1].Restart()
		c.AwaitReady()
		expect(t, "the lease after a restart", c.Task(c.Nodes[1].MustSubmit(mailWith[api.TaskSpec](`"fleet_id":"shop"`))).LeaseSeconds, 3)
		m.declare(mailOptions(""))
		expect(t, "the lease after the option was removed", m.submit("").LeaseSeconds, 60)
		m.declare(before.Declaration)
		c.ExpectCode("role_missing", m.RemoveDeclaration(t.Context(), "", "send:mail"))
		c.ExpectCode("", c.Admin.RemoveDeclaration(t.Context(), "shop", "send:mail"))
		expect(t, "the lease after the deletion", m.submit("").LeaseSeconds, 60)
	})
}

func TestDeclarationIsValidated(t *testing.T) {
	nodetest.Run(t, declaringCluster, func(t *testing.T, c *nodetest.Cluster) {
		m := newMailer(c)
		large := `"verify":{"action":"check","input":"` + strings.Repeat("x", declaration.MaxBytes) + `"}`
		for _, members := range []string{`"action":"pay","priority":"low"`, `"action":"*","priority":"low"`, `"lease_seconds":-1`, `"deadline_seconds":-1`,
			`"guarantee":"exactly_once"`, `"guarantee":"best_effort"`, `"limit_key_field":"c"`, `"approval":{"approvers":99}`, large} {
			warnings := m.declare(mailOptions(members), mailOptions(`"target":"fax","priority":"low"`))
			expect(t, "the number of warnings for "+members, strings.Count(warnings, "not stored"), 1)
		}
		expect(t, "the number of declarations", len(check(m.Declarations(t.Context(), ""))(t).Declarations), 1)
		r := api.DeclareHandlersRequest{AgentID: "mailer"}
		c.ExpectCode("role_missing", nodetest.Err(c.ClientIn("shop", "ann", api.RoleSubmitter).DeclareHandlers(t.Context(), r)))
		c.ExpectCode("agent_not_registered", nodetest.Err(c.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "nobody"})))
		r.Declarations = make([]api.Declaration, declaration.MaxPerFleet+1)
		c.ExpectCode("batch_too_large", nodetest.Err(m.DeclareHandlers(t.Context(), r)))
	})
}

func TestDeclarationsAreLimitedInNumber(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		var many []api.Declaration
		for i := range declaration.MaxPerFleet + 1 {
			many = append(many, api.Declaration{Action: "send", Target: fmt.Sprint(i), Priority: "low"})
		}
		warningsIn := func(fleet string, list []api.Declaration) int {
			manifest := c.Manifest(fleet, "send:*")
			manifest.FleetID = fleet
			check(c.Admin.Register(t.Context(), manifest))(t)
			return len(check(c.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: fleet, Declarations: list}))(t).Warnings)
		}
		for i := range declaration.MaxPerCluster / declaration.MaxPerFleet {
			expect(t, "the warnings within the limits", warningsIn(fmt.Sprint("f", i), many[1:]), 0)
			expect(t, "the warnings in a full fleet", warningsIn(fmt.Sprint("f", i), many[:2]), 1)
		}
		expect(t, "the warnings in a full cluster", warningsIn("last", many[:2]), 2)
	})
}

func TestDeclarationNeedsAFinishedUpgrade(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format4 }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("mailer", "send:mail")
		_, response := c.Post("/v1/declarations", `{"agent_id":"mailer","declarations":[{"action":"send","target":"mail","priority":"low"}]}`)
		expect(t, "upgrade_not_finished in "+response, strings.Contains(response, "upgrade_not_finished"), true)
	})
}
