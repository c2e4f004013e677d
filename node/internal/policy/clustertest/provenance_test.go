//go:build integration

package clustertest_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// team is the closed fleet pay, which the pool gpu also serves. Its admins ann and sam have tokens from the platform.
type team struct {
	*nodetest.Cluster
	t                     *testing.T
	ann, sam, agent, pool *client.Client
	count                 int
}

func inTeam(t *testing.T, test func(*team)) {
	o := nodetest.Options{Nodes: 1, Shards: 4, Secure: true, Config: func(c *node.Config) { c.TaskRetention = time.Minute }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		putPacks(t, c)
		w := &team{Cluster: c, t: t, ann: c.ClientIn("pay", "ann", api.RoleAdmin), sam: c.ClientIn("pay", "sam", api.RoleAdmin),
			agent: c.ClientIn("pay", "workers", api.RoleAgent), pool: c.ClientIn("gpu", "trainers", api.RoleAgent)}
		w.ok(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "pay", Closed: true, Pools: []string{"gpu"}, PoolGrants: []string{"deploy:*", "part:*"},
			DefaultDataClass: "internal"}))
		test(w)
	})
}

func (w *team) ok(_ any, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// spec returns a task with a capability of its own.
func (w *team) spec(action string) api.TaskSpec {
	w.count++
	return api.TaskSpec{Action: action, Target: fmt.Sprint("t", w.count), LeaseSeconds: 3600}
}

func (w *team) submit(by *client.Client, s api.TaskSpec) string {
	w.t.Helper()
	v, err := by.Submit(w.t.Context(), s)
	w.ok(nil, err)
	return v.TaskID
}

func (w *team) mint(by *client.Client, name, role string) *client.Client {
	w.t.Helper()
	token, err := by.CreateToken(w.t.Context(), api.NewToken{Name: name, Roles: []string{role}})
	w.ok(nil, err)
	return w.Nodes[0].ClientWith(token.Token)
}

// attempt is a lease, which is zero if the agent received no task.
type attempt struct {
	api.Lease
	w     *team
	cl    *client.Client
	agent string
}

func (w *team) hold(cl *client.Client, s api.TaskSpec) attempt {
	w.t.Helper()
	w.count++
	a := attempt{w: w, cl: cl, agent: fmt.Sprint("agent", w.count)}
	m := w.Manifest(a.agent, s.Action+":"+s.Target, "review:*")
	m.Heartbeat = 300
	w.ok(cl.Register(w.t.Context(), m))
	return a.next()
}

func (a attempt) next() attempt {
	got, err := a.cl.Lease(a.w.t.Context(), api.LeaseRequest{AgentID: a.agent, Max: 1, WaitSeconds: 3})
	a.w.ok(nil, err)
	a.Lease = append(got.Tasks, api.Lease{})[0]
	return a
}

func (a attempt) save(r api.StepRequest) api.Step {
	a.w.t.Helper()
	page, err := a.cl.SaveSteps(a.w.t.Context(), a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Steps: []api.StepRequest{r}})
	a.w.ok(nil, err)
	return page.Steps[0]
}

// call returns the ID of a new child, or the code of its rejection.
func (a attempt) call(s api.TaskSpec) string {
	step := a.save(api.StepRequest{Name: s.Target, Task: &s, Detached: true})
	return step.TaskID + step.ErrorCode
}

func (a attempt) enter() attempt {
	s := a.w.spec("part")
	a.call(s)
	return a.w.hold(a.cl, s)
}

func (a attempt) settle(verdict string) {
	a.w.ok(a.cl.Settle(a.w.t.Context(), a.agent, []api.Settlement{{TaskID: a.TaskID, Epoch: a.Epoch, Verdict: verdict, Result: json.RawMessage(`"card"`)}}))
}

// sources are the ways in which ann's request reaches a holder.
var sources = map[string]func(w *team, s api.TaskSpec) attempt{
	"submission": func(w *team, s api.TaskSpec) attempt {
		w.submit(w.ann, s)
		return w.hold(w.agent, s)
	},
	"pool": func(w *team, s api.TaskSpec) attempt {
		w.submit(w.mint(w.ann, "ci", api.RoleSubmitter), s)
		return w.hold(w.pool, s)
	},
	"schedule": func(w *team, s api.TaskSpec) attempt {
		w.ok(w.ann.PutSchedule(w.t.Context(), api.Schedule{Name: "s", Cron: "@yearly", Task: s}))
		s.Description = "changed"
		w.ok(w.ClientIn("pay", "ops", api.RoleAdmin).PutSchedule(w.t.Context(), api.Schedule{Name: "s", Cron: "@every 1s", Task: s}))
		defer w.ann.PauseSchedule(w.t.Context(), api.ScheduleRef{Name: "s"})
		return w.hold(w.agent, s)
	},
	"message": func(w *team, s api.TaskSpec) attempt {
		w.ok(w.send(w.sam, s, "1"))
		w.ok(w.send(w.ann, s, "2"))
		w.hold(w.agent, s).settle("complete")
		return w.hold(w.agent, s)
	},
	"fork": func(w *team, s api.TaskSpec) attempt {
		id := w.submit(w.ann, s)
		w.hold(w.agent, s).settle("complete")
		w.ok(w.agent.Fork(w.t.Context(), id, api.ForkRequest{}))
		return w.hold(w.agent, s)
	},
	"continuation": func(w *team, s api.TaskSpec) attempt {
		w.submit(w.ann, s)
		a := w.hold(w.agent, s)
		w.ok(a.cl.Continue(w.t.Context(), a.TaskID, api.ContinueRequest{AgentID: a.agent, Epoch: a.Epoch}))
		return a.next()
	},
	"hook": func(w *team, s api.TaskSpec) attempt {
		s.Rollback = json.RawMessage(`{"action":"undo"}`)
		id := w.submit(w.ann, s)
		w.hold(w.agent, s).settle("complete")
		w.Nodes[0].Fetch("POST", "/v1/tasks/"+id+"/rollback", w.AdminToken, "{}")
		return w.hold(w.agent, api.TaskSpec{Action: "undo", Target: s.Target})
	},
}

// Every control holds for each kind of descendant, before and after retention deletes the top of its tree.
func TestEveryDescendantMeetsEveryControl(t *testing.T) {
	for name, source := range sources {
		t.Run(name, func(t *testing.T) {
			inTeam(t, func(w *team) {
				w.ok(w.Admin.BindFleet(w.t.Context(), "pay", []string{"personal@1"}, ""))
				request := w.spec("job")
				request.Compliance = json.RawMessage(`{"data_classification":"personal"}`)
				top := source(w, request)
				middle := top.enter()
				linked := func(s api.TaskSpec) string {
					s.ParentTaskID = top.TaskID
					v, err := w.agent.Submit(w.t.Context(), s)
					return cmp.Or(v.TaskID, nodetest.Code(err))
				}
				submitted := func(s api.TaskSpec) string {
					s.CreatorTaskID = middle.TaskID
					v, err := w.agent.Submit(w.t.Context(), s)
					return cmp.Or(v.TaskID, nodetest.Code(err))
				}
				sent := func(s api.TaskSpec) string {
					s.CreatorTaskID = middle.TaskID
					v, err := w.send(w.agent, s, "1")
					return cmp.Or(v.TaskID, nodetest.Code(err))
				}
				tree := api.Pause{TaskID: w.Task(middle.TaskID).Provenance.Ancestors[0]}
				w.ok(w.Admin.PauseTasks(w.t.Context(), tree))
				waiting := []api.TaskSpec{w.meetsControls(top.call), w.meetsControls(middle.call), w.meetsControls(linked)}
				top.settle("complete")
				w.Advance(2 * time.Minute)
				w.ExpectCode("task_not_found", nodetest.Err(w.Admin.Task(w.t.Context(), top.TaskID, 0)))
				waiting = append(waiting, w.meetsControls(middle.call), w.meetsControls(linked), w.meetsControls(submitted), w.meetsControls(sent))
				w.hiddenFromOutsiders(middle.call(w.spec("part")))
				w.ExpectCode("managed_by_cluster", nodetest.Err(w.ann.ResumeTasks(w.t.Context(), tree)))
				w.ok(w.Admin.ResumeTasks(w.t.Context(), tree))
				for _, s := range waiting {
					if w.hold(w.agent, s).TaskID == "" {
						w.t.Errorf("%s does not start after the pause", s.Target)
					}
				}
			})
		})
	}
}

// meetsControls checks the tasks that create makes in a paused tree, and returns one that waits.
func (w *team) meetsControls(create func(api.TaskSpec) string) api.TaskSpec {
	w.t.Helper()
	for _, class := range []string{"", "public", "confidential"} {
		s := w.spec("deploy")
		s.Compliance, _ = json.Marshal(api.Compliance{Classification: class})
		if got := create(s); got != "rule_violated" {
			w.t.Errorf("a descendant with the class %q: %s", class, got)
		}
	}
	s := w.spec("part")
	s.Approval = json.RawMessage(`{}`)
	id := create(s)
	for _, approver := range []*client.Client{w.ann, w.mint(w.mint(w.ann, "deputy", api.RoleAdmin), "other", api.RoleApprover)} {
		w.ExpectCode("self_approval", nodetest.Err(approver.Approve(w.t.Context(), id, api.Judgement{})))
	}
	w.ok(w.sam.Approve(w.t.Context(), id, api.Judgement{}))
	if why, _ := w.sam.Why(w.t.Context(), id); w.hold(w.agent, s).TaskID != "" || !strings.Contains(why.Summary, "paused by") {
		w.t.Errorf("the pause does not hold: %s", why.Summary)
	}
	return s
}

// hiddenFromOutsiders calls every operation on a task, with every role of another fleet and of the pool.
func (w *team) hiddenFromOutsiders(id string) {
	parameter := regexp.MustCompile(`\{[^}]*\}`)
	for _, fleet := range []string{"web", "gpu"} {
		for _, role := range ops.Roles() {
			token := w.Token(api.NewToken{Name: "outsider", Roles: []string{role}, FleetID: fleet})
			for _, o := range catalog.New(nil).All {
				if !strings.HasPrefix(o.Path, "/v1/tasks/{id}") {
					continue
				}
				if status, body := w.Nodes[0].Fetch(o.Method, parameter.ReplaceAllString(o.Path, id), token, "{}"); status < 400 {
					w.t.Errorf("%s as %s of %s: %s", o.Name, role, fleet, body)
				}
			}
		}
	}
}

func TestPoolCreatesOnlyWhatItIsGranted(t *testing.T) {
	inTeam(t, func(w *team) {
		payroll, hooked, own := w.spec("part"), w.spec("part"), w.spec("part")
		payroll.IdempotencyKey, hooked.Rollback, own.IdempotencyKey = "payroll", json.RawMessage(`{"action":"pay"}`), "own"
		w.submit(w.ann, payroll)
		a := sources["pool"](w, w.spec("train"))
		for _, s := range []api.TaskSpec{w.spec("pay"), payroll, hooked} {
			if got := a.call(s); got != "pool_not_granted" {
				w.t.Errorf("%+v: %s", s, got)
			}
		}
		if first, again := a.call(own), a.save(api.StepRequest{Name: "again", Task: &own}); again.TaskID != first {
			w.t.Errorf("the pool does not find its own child %s: %+v", first, again)
		}
	})
}

func TestTokenCountsAsItsCreator(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx, s := w.t.Context(), w.spec("part")
		root := w.ClientIn("", "root", api.RoleAdmin)
		for _, name := range []string{"Root", "sam"} {
			w.ExpectCode("name_taken", nodetest.Err(w.ann.CreateToken(ctx, api.NewToken{Name: name, Roles: []string{api.RoleApprover}})))
		}
		s.FleetID, s.Approval = "pay", json.RawMessage(`{"approvers":2}`)
		id, deputy := w.submit(root, s), w.mint(root, "deputy", api.RoleApprover)
		w.ok(w.mint(w.ann, "bob", api.RoleApprover).Approve(ctx, id, api.Judgement{}))
		w.ExpectCode("already_approved", nodetest.Err(w.mint(w.ann, "cy", api.RoleApprover).Approve(ctx, id, api.Judgement{})))
		w.ok(root.PutFleetSettings(ctx, api.FleetSettings{SeparateAdmins: true}))
		w.ExpectCode("self_approval", nodetest.Err(deputy.Approve(ctx, id, api.Judgement{})))
		w.ok(root.PutFleetSettings(ctx, api.FleetSettings{}))
		w.ok(deputy.Approve(ctx, id, api.Judgement{}))
		page, _ := root.Audit(ctx, api.AuditFilter{TaskID: id, Shard: -1})
		if len(page.Records) == 0 || slices.ContainsFunc(page.Records, func(r api.Record) bool { return r.TokenID == "" }) {
			w.t.Errorf("a record names no token: %+v", page.Records)
		}
	})
}

func TestNoAuthorChecksAResult(t *testing.T) {
	inTeam(t, func(w *team) {
		s := w.spec("job")
		s.Gate = json.RawMessage(`{"check":{"action":"review"}}`)
		first := sources["submission"](w, s)
		first.save(api.StepRequest{Name: "draft", Value: json.RawMessage("1")})
		child := first.enter()
		grandchild := child.enter()
		for _, a := range []attempt{grandchild, child} {
			a.settle("complete")
			w.Advance(time.Second)
		}
		first.settle("release")
		last := w.hold(w.agent, s)
		last.settle("complete")
		for _, author := range []attempt{first, child, grandchild, last} {
			if author.next().TaskID != "" {
				w.t.Errorf("%s checks its own work", author.agent)
			}
		}
		if w.hold(w.agent, s).Action != "review" {
			w.t.Error("another agent does not get the check")
		}
	})
}

func TestStreamOmitsARefusedResult(t *testing.T) {
	inTeam(t, func(w *team) {
		s := w.spec("job")
		w.ok(nil, json.Unmarshal([]byte(`{"gate":{"expression":"result != 'card'"},"retry_policy":{"max_retries":0}}`), &s))
		a := sources["submission"](w, s)
		a.settle("complete")
		if _, events := w.Nodes[0].Fetch("GET", "/v1/tasks/"+a.TaskID+"/stream", w.AdminToken, ""); !strings.Contains(events, "failed") || strings.Contains(events, `"card"`) {
			w.t.Error(events)
		}
	})
}
