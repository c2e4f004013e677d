//go:build integration

package clustertest_test

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// shop is a fleet with one agent, beside a fleet in which nothing fails.
type shop struct {
	*nodetest.Cluster
	owner        *client.Client
	token, other string // of the two fleets' administrators
}

var shopJob = api.TaskSpec{FleetID: "shop", Action: "pack", Target: "box", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}

func inShop(t *testing.T, run func(*testing.T, *shop)) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		s := &shop{Cluster: c}
		s.token = c.Token(api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}, FleetID: "shop"})
		s.other = c.Token(api.NewToken{Name: "joe", Roles: []string{api.RoleAdmin}, FleetID: "bank"})
		s.owner = c.Nodes[0].ClientWith(s.token)
		s.Advance(10 * time.Second) // a shard has no leader for a moment while the first leaders are rebalanced
		s.register("ada", "pack:box")
		run(t, s)
	})
}

func (s *shop) ok(_ any, err error) {
	s.T().Helper()
	must(s.T(), err)
}

func (s *shop) register(agent, capability string) {
	s.ok(s.owner.Register(s.T().Context(), s.Manifest(agent, capability)))
}

func (s *shop) start(spec api.TaskSpec) api.Lease {
	s.Submit(spec)
	return s.Lease("ada")
}

func (s *shop) fail(l api.Lease, message string) string {
	s.Settle("ada", l, api.Settlement{Verdict: api.VerdictFail, Error: message, NoRetry: true})
	return l.TaskID
}

func (s *shop) complete(l api.Lease, result string) string {
	s.Settle("ada", l, api.Settlement{Verdict: api.VerdictComplete, Result: []byte(result)})
	return l.TaskID
}

func (s *shop) succeed() { s.complete(s.start(shopJob), "2") }

// failEach fails one task with each message, and returns the first task.
func (s *shop) failEach(spec api.TaskSpec, messages ...string) string {
	var ids []string
	for _, message := range messages {
		ids = append(ids, s.fail(s.start(spec), message))
	}
	return ids[0]
}

func (s *shop) offer(l api.Lease, to string, tools ...string) (api.Handoff, error) {
	return s.owner.Offer(s.T().Context(), api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: to, Context: api.Pack{Tools: tools}})
}

func (s *shop) handOff() {
	s.register("ada", "pack:box")
	l := s.start(shopJob)
	s.register("bob", "pack:box")
	h, err := s.offer(l, "bob")
	s.ok(h, err)
	s.ok(s.owner.AcceptHandoff(s.T().Context(), h.HandoffID, api.HandoffReply{AgentID: "bob"}))
}

// warning returns the text of a check's warnings in a layer, or "".
func (s *shop) warning(n *nodetest.Node, token string, layer int, name string) (text string) {
	d, err := n.ClientWith(token).Doctor(s.T().Context())
	must(s.T(), err)
	passes := false
	for _, c := range d.Checks {
		if c.Layer == layer && c.Name == name {
			passes = passes || c.Status == "ok"
			if c.Status == "warn" {
				text += c.Detail + " → " + c.Hint + "\n"
			}
		}
	}
	if passes && text != "" {
		s.T().Errorf("the check %s passes beside its warning %s", name, text)
	}
	return text
}

func (s *shop) page(token, path string) string {
	status, body := s.Nodes[1].Fetch("GET", "/ui/"+path, token, "")
	if status != http.StatusOK {
		s.T().Fatalf("/ui/%s: status %d: %.300s", path, status, body)
	}
	return html.UnescapeString(body)
}

func expectParts(t *testing.T, what, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s lacks %q: %.1500s", what, part, text)
		}
	}
}

type layerCase struct {
	name         string
	layer        int
	check, cause string
	taskLayer    int                // of the task's own failure, if that is not layer
	provoke      func(*shop) string // returns an affected task
	cure         func(*shop)
}

var layerCases = []layerCase{
	{name: "a handler crashes", layer: 1, check: "attempts", cause: "out of memory", cure: (*shop).succeed, provoke: func(s *shop) string {
		return s.failEach(shopJob, "out of memory", "out of memory", "out of memory", "disk full")
	}},
	{name: "a handler fails with a result that a gate would refuse", layer: 1, check: "attempts", cause: "exit status 3", cure: (*shop).succeed, provoke: func(s *shop) string {
		gated := shopJob
		gated.Gate = []byte(`{"expression":"result == 2"}`)
		l := s.start(gated)
		s.Settle("ada", l, api.Settlement{Verdict: api.VerdictFail, Error: "exit status 3", Result: []byte("1")})
		return l.TaskID
	}},
	{name: "a provider rejects a key", layer: 2, check: "attempts", cause: "401 Unauthorized", cure: (*shop).succeed, provoke: func(s *shop) string {
		return s.failEach(shopJob, slices.Repeat([]string{"POST /v1/messages: 401 Unauthorized"}, 3)...)
	}},
	{name: "an agent is stuck", layer: 3, check: "stuck agents", cause: "being stuck", provoke: func(s *shop) string {
		s.ok(s.owner.Heartbeat(s.T().Context(), "ada", api.Heartbeat{State: api.AgentStuck}))
		return s.Submit(shopJob)
	}, cure: func(s *shop) {
		s.ok(s.owner.Heartbeat(s.T().Context(), "ada", api.Heartbeat{State: api.AgentHealthy}))
	}},
	{name: "a receiver lacks a tool", layer: 4, check: "handoff", cause: "agent bob lacks scanner", cure: (*shop).handOff, provoke: func(s *shop) string {
		l := s.start(shopJob)
		s.register("bob", "pack:box")
		_, err := s.offer(l, "bob", "scanner")
		s.ExpectCode("missing_tools", err)
		return l.TaskID
	}},
	{name: "a receiver refuses every offer", layer: 4, check: "handoff", cause: "bob refused it: no notes", cure: (*shop).handOff, provoke: func(s *shop) string {
		l := s.start(shopJob)
		s.register("bob", "pack:box")
		for range 5 {
			h, err := s.offer(l, "bob")
			s.ok(h, err)
			s.ok(s.owner.RefuseHandoff(s.T().Context(), h.HandoffID, api.HandoffReply{AgentID: "bob", Reason: "no notes"}))
		}
		return l.TaskID
	}},
	{name: "a receiver does not respond", layer: 4, check: "handoff", cause: "kim did not answer", cure: (*shop).handOff, provoke: func(s *shop) string {
		l := s.start(shopJob)
		s.ok(s.owner.Offer(s.T().Context(), api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToPerson: "kim", AnswerWithin: 1}))
		s.Advance(3 * time.Second)
		return l.TaskID
	}},
	{name: "tasks miss their deadline", layer: 5, check: "attempts", cause: "timed", cure: (*shop).succeed, provoke: func(s *shop) string {
		late := shopJob
		late.Deadline = new(time.Now().Add(2 * time.Second))
		return s.AwaitState(s.Submit(late), "timed_out").TaskID
	}},
	{name: "scheduled runs fail", layer: 5, taskLayer: 1, check: "schedules", cause: "the last 5 runs of nightly", provoke: func(s *shop) (id string) {
		s.ok(s.owner.PutSchedule(s.T().Context(), api.Schedule{Name: "nightly", Cron: "@every 5s", Task: shopJob}))
		for range 5 {
			s.Advance(5 * time.Second)
			id = s.fail(s.Lease("ada"), "no labels")
		}
		return id
	}, cure: func(s *shop) { s.complete(s.Lease("ada"), "2") }},
	{name: "a gate refuses every result", layer: 6, check: "quality gates", cause: "weighed", cure: (*shop).succeed, provoke: func(s *shop) string {
		s.ok(s.Admin.PutGate(s.T().Context(), api.NamedGate{Name: "weighed", FleetID: "shop", Gate: api.Gate{Expression: "result == 2"}}))
		return s.complete(s.start(shopJob), "1")
	}},
	{name: "a reviewer refuses every result", layer: 6, check: "quality gates", cause: "dented", cure: (*shop).succeed, provoke: func(s *shop) string {
		reviewed := shopJob
		reviewed.Gate = []byte(`{"check":{"action":"review"}}`)
		s.register("rev", "review:box")
		id := s.complete(s.start(reviewed), "1")
		s.Settle("rev", s.Lease("rev"), api.Settlement{Verdict: api.VerdictComplete, Result: []byte(`{"passed":false,"reason":"dented"}`)})
		return id
	}},
	{name: "a new rule refuses the tasks", layer: 7, check: "submissions", cause: "no data class", provoke: func(s *shop) string {
		ctx := s.T().Context()
		export := api.TaskSpec{FleetID: "shop", Action: "export", Target: "crm"}
		queued := s.Submit(export)
		text, _ := node.ExamplePackNamed("gdpr-basics")
		pack, err := s.Admin.PutPack(ctx, string(text), "")
		s.ok(pack, err)
		s.ok(s.Admin.BindFleet(ctx, "shop", []string{pack.Name}, ""))
		s.register("eve", "export:crm")
		s.Nodes[0].Fetch("POST", "/v1/leases", s.token, `{"agent_id":"eve","wait_seconds":2}`)
		s.AwaitState(queued, "cancelled")
		for range streak.Threshold - 1 { // the queued task counts too
			s.Nodes[2].Fetch("POST", "/v1/tasks", s.token, `{"action":"export","target":"crm"}`)
		}
		return queued
	}, cure: func(s *shop) {
		s.ok(s.Admin.BindFleet(s.T().Context(), "shop", []string{}, ""))
		s.Submit(api.TaskSpec{FleetID: "shop", Action: "export", Target: "crm"})
	}},
}

func TestDiagnosisNamesTheFailingLayer(t *testing.T) {
	for _, x := range layerCases {
		t.Run(x.name, func(t *testing.T) { inShop(t, x.run) })
	}
}

func (x layerCase) run(t *testing.T, s *shop) {
	id := x.provoke(s)
	s.Advance(time.Second)
	for _, n := range s.Nodes {
		for _, token := range []string{s.token, s.AdminToken} {
			expectParts(t, "the doctor of "+n.ID, s.warning(n, token, x.layer, x.check), x.cause, "fleet shop", "quorate ")
		}
		if d, err := n.ClientWith(s.other).Doctor(t.Context()); err != nil || strings.Contains(fmt.Sprint(d), "shop") {
			t.Errorf("another fleet's doctor: %+v, %v", d, err)
		}
	}

	layer := api.LayerTable()[x.layer-1]
	taskLayer, parts := layer, []string{x.cause}
	if x.taskLayer != 0 {
		taskLayer, parts = api.LayerTable()[x.taskLayer-1], []string{"schedule nightly"}
	}
	parts = append(parts, fmt.Sprintf("layer to check: L%d %s", taskLayer.Layer, taskLayer.Name))
	why, err := s.owner.Why(t.Context(), id)
	must(t, err)
	expectParts(t, "task why", fmt.Sprint(why), parts...)
	expectParts(t, "the task's page", s.page(s.token, "tasks/"+id), parts...)

	link := fmt.Sprintf(`<li class="warn"><a href="/ui/cluster#L%d" title="%s`, x.layer, layer.Question)
	expectParts(t, "the overview", s.page(s.token, ""), link, x.cause)
	anchor := regexp.MustCompile(fmt.Sprintf(`<li id="L%d">.*`, x.layer)).FindString(s.page(s.token, "cluster"))
	expectParts(t, "the target of the strip's link", anchor, x.cause)
	if page := s.page(s.other, ""); strings.Contains(page, link) || strings.Contains(page, x.cause) {
		t.Errorf("another fleet's overview shows the failure: %s", page)
	}

	x.cure(s)
	s.Advance(time.Second)
	if text := s.warning(s.Nodes[2], s.AdminToken, x.layer, x.check); text != "" {
		t.Errorf("the warning outlasts its cause: %s", text)
	}
}

func (s *shop) expectNoDiagnosis(after string) {
	s.T().Helper()
	s.Advance(time.Second)
	d, err := s.Admin.Doctor(s.T().Context())
	must(s.T(), err)
	for _, c := range d.Checks {
		if c.Status == "warn" && slices.Contains([]string{"attempts", "access", "handoff", "quality gates", "submissions"}, c.Name) {
			s.T().Errorf("after %s: %+v", after, c)
		}
	}
}

func TestOrdinaryUseRaisesNoDiagnosis(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		for range 4 {
			s.Nodes[0].Fetch("GET", "/ui/", "", "")
		}
		s.Nodes[0].Fetch("GET", "/v1/tasks", "mistyped", "")
		s.expectNoDiagnosis("visits of the sign-in page, and a mistyped token")

		retried := shopJob
		retried.RetryPolicy = nil
		s.Settle("ada", s.start(retried), api.Settlement{Verdict: api.VerdictFail, Error: "busy"})
		s.expectNoDiagnosis("one attempt that is retried")
		for range 4 {
			s.Settle("ada", s.Lease("ada"), api.Settlement{Verdict: api.VerdictRelease, Error: "later"})
		}
		s.expectNoDiagnosis("releases")
		s.complete(s.Lease("ada"), "2")

		for range 4 {
			s.succeed()
			s.Advance(time.Millisecond)
			s.failEach(shopJob, "no such address")
			s.expectNoDiagnosis("a failure between successes")
		}
	})
}

func TestDiagnosisOutlastsANodeAndEndsByItself(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	inShop(t, func(t *testing.T, s *shop) {
		s.failEach(shopJob, slices.Repeat([]string{"connection refused"}, streak.MaxFailures+1)...)
		for _, n := range s.Nodes {
			n.Fetch("GET", "/v1/tasks", "revoked", "")
		}
		expectParts(t, "the doctor", s.warning(s.Nodes[0], s.AdminToken, 2, "access"), "3 requests", "token_refused")
		if text := s.warning(s.Nodes[0], s.token, 2, "access"); text != "" {
			t.Errorf("a fleet sees unidentified callers: %s", text)
		}
		s.Nodes[2].Kill()
		s.Advance(10 * time.Second)
		expectParts(t, "the doctor", s.warning(s.Nodes[0], s.token, 2, "attempts"), fmt.Sprintf("the last %d attempts", streak.MaxFailures))
		s.Advance(streak.Window)
		s.expectNoDiagnosis("a window without failures")
		expectParts(t, "the doctor", s.warning(s.Nodes[0], s.token, 5, api.CheckDeadLetters), "in L2 communication: pack:box: connection refused")
	})
}

func TestConsoleNamesFleetsKeysAndReasons(t *testing.T) {
	inShop(t, func(t *testing.T, s *shop) {
		s.failEach(shopJob, "torn", "torn")
		expectParts(t, "the overview", s.page(s.AdminToken, ""), `:box</span></a> <span class="soft">in fleet shop`, "Open an example</a>, which", ">dead letters</a>", "</b> <span>open<")

		s.Register("sam", "pack:box")
		s.Submit(api.TaskSpec{FleetID: "bank", Action: "pack", Target: "box"})
		s.Settle("sam", s.Lease("sam"), api.Settlement{Verdict: api.VerdictFail, Error: "torn", NoRetry: true})
		keyed := shopJob
		keyed.IdempotencyKey = "order-7"
		id := s.Submit(keyed)
		s.ok(s.Nodes[0].Cancel(t.Context(), id, "ann", "ordered twice"))
		s.Advance(2 * time.Second)
		if page := s.page(s.AdminToken, ""); !regexp.MustCompile(`3 tasks failed permanently, (1 of them in fleet bank|2 of them in fleet shop)`).MatchString(page) {
			t.Errorf("the overview attributes a group of two fleets to one: %s", page)
		}
		page := s.page(s.AdminToken, "tasks/"+id)
		expectParts(t, "the task's page", page, `<b>order-7</b> <span class="soft">in fleet shop`, "Reason for the cancellation: <q>ordered twice</q>")
		if strings.Contains(page, `aria-label="Cause"`) || strings.Contains(page, "layer to check") {
			t.Errorf("the page shows a cancellation as a failure: %s", page)
		}
	})
}
