//go:build integration

package clustertest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func jobOf(customer, key string) api.TaskSpec {
	return api.TaskSpec{Action: "run", Target: "job", Customer: customer, IdempotencyKey: key}
}

func messageOf(customer, key string) api.KeyedSend {
	return api.KeyedSend{Task: api.TaskSpec{Action: "chat", Target: "user", Customer: customer}, Key: key, Name: "say"}
}

func TestBatchAlternatesCustomers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		customers := []string{"ann", "bob", "ann", "ann", "ann", "bob", "bob", "", "", "ann", ""}
		var specs []api.TaskSpec
		for _, customer := range customers {
			specs = append(specs, jobOf(customer, ""))
		}
		stream := c.Admin.Submitter()
		defer stream.Close()
		verdicts := slices.Concat(must(c.Admin.SubmitBatch(t.Context(), slices.Clone(specs)))(t), must(stream.Submit(t.Context(), specs))(t))
		for i, v := range verdicts {
			expect(t, fmt.Sprint("the replay of task ", i), v.Replayed, false)
			expect(t, fmt.Sprint("the customer of task ", i), c.Task(v.TaskID).Customer, customers[i%len(customers)])
		}
		cancelled := must(c.Admin.Bulk(t.Context(), api.TaskFilter{Customer: new("bob")}, api.BulkRequest{Verb: api.BulkCancel}, nil))(t)
		expect(t, "the number of cancelled tasks", cancelled.Done, 6)
		ready := api.TaskCountRequest{TaskFilter: api.TaskFilter{Customer: new("ann"), States: []string{"ready"}}}
		expect(t, "the other customer's ready tasks", must(c.Admin.CountTasks(t.Context(), ready))(t).Count, 10)

		records := must(c.Admin.Audit(t.Context(), api.AuditFilter{TaskID: verdicts[1].TaskID, Shard: -1}))(t).Records
		expect(t, "the customer of the submission's record", records[0].Customer, "bob")
		expect(t, "the customer after erasure", must(c.Admin.Erase(t.Context(), verdicts[1].TaskID, "asked"))(t).Customer, "bob")
	})
}

func TestOnlySubmittersNameCustomers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		worker, web := c.ClientIn("", "worker", api.RoleAgent), c.ClientIn("", "web", api.RoleSubmitter)
		root := must(web.Submit(ctx, jobOf("ann", "")))(t).TaskID
		ways := map[string]func(cl *client.Client, customer, creator string) error{
			"submit": func(cl *client.Client, customer, creator string) error {
				return nodetest.Err(cl.Submit(ctx, api.TaskSpec{Action: "run", Target: "other", Customer: customer, CreatorTaskID: creator}))
			},
			"message": func(cl *client.Client, customer, creator string) error {
				m := messageOf(customer, customer)
				m.Task.CreatorTaskID = creator
				return nodetest.Err(cl.SendKeyed(ctx, m))
			},
			"schedule": func(cl *client.Client, customer, creator string) error {
				schedule := api.Schedule{Name: customer, Cron: "@yearly", Task: jobOf(customer, "")}
				return nodetest.Err(cl.PutSchedule(api.WithCreator(ctx, creator), schedule))
			},
		}
		for name, create := range ways {
			expect(t, name+": a worker's new customer", nodetest.Code(create(worker, "eve", "")), "role_missing")
			expect(t, name+": a worker's own customer", create(worker, "ann", root), nil)
			expect(t, name+": another customer than the creator's", nodetest.Code(create(web, "bob", root)), "customer_differs")
			expect(t, name+": a submitter's new customer", create(web, "bob", ""), nil)
		}

		other := must(web.Submit(ctx, api.TaskSpec{Action: "run", Target: "other", Customer: "bob"}))(t).TaskID
		both := must(worker.Submit(ctx, api.TaskSpec{Action: "run", Target: "other", CreatorTaskID: root, ParentTaskID: other}))(t)
		expect(t, "the customer of a task whose parent has another than its creator", c.Task(both.TaskID).Customer, "ann")

		must(c.Admin.Cancel(ctx, other, ""))(t)
		fork := must(worker.Fork(api.WithCreator(ctx, root), other, api.ForkRequest{}))(t)
		expect(t, "the customer of a fork whose original has another than its creator", fork.Customer, "ann")

		h := take(c, "a", "run:job")
		foreign := child("foreign", "1")
		foreign.Task.Customer = "bob"
		expect(t, "the error of a child of another customer", h.save(foreign)[0].ErrorCode, "customer_differs")
	})
}

func TestInvalidCustomers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		const empty = `{"action":"run","target":"job","customer" : ""}`
		for _, x := range []struct{ method, path, body, code string }{
			{"POST", "/v1/tasks", empty, "invalid_task"},
			{"POST", "/v1/tasks", "[" + empty + "]", "invalid_task"},
			{"POST", "/v1/actions", `{"agent_id":"a",` + empty[1:], "invalid_task"},
			{"PUT", "/v1/schedules/s", `{"cron":"@daily","task":` + empty + `}`, "invalid_task"},
			{"GET", "/v1/tasks?customer=", "", "bad_parameter"},
			{"GET", "/v1/task-count?customer", "", "bad_parameter"},
			{"POST", "/v1/task-bulk?customer=", `{"verb":"cancel","dry_run":true,"all":true}`, "bad_parameter"},
		} {
			_, response := c.Nodes[0].Fetch(x.method, x.path, "", x.body, "Content-Type", "application/json")
			if !strings.Contains(response, x.code) || !strings.Contains(response, "customer must not be empty") {
				t.Errorf("%s %s %s: %s, want %s", x.method, x.path, x.body, response, x.code)
			}
		}
		longest := strings.Repeat("c", api.MaxCustomerBytes)
		c.ExpectCode("invalid_task", nodetest.Err(c.Admin.Submit(t.Context(), jobOf(longest+"c", ""))))
		c.ExpectCode("invalid_task", nodetest.Err(c.Admin.Submit(t.Context(), jobOf("a\nb", ""))))
		valid := jobOf(longest, "")
		valid.Input = json.RawMessage(`{"customer":""}`) // a payload is the user's
		c.Submit(valid)
		expect(t, "the number of tasks", must(c.Admin.CountTasks(t.Context(), api.TaskCountRequest{}))(t).Count, 1)
	})
}

func TestNoKeyJoinsTwoCustomers(t *testing.T) {
	options := nodetest.Options{Nodes: 1, Shards: 4, Config: func(cfg *node.Config) { cfg.TaskRetention = time.Minute }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		old := c.Submit(api.TaskSpec{Action: "run", Target: "old", IdempotencyKey: "old"})
		expect(t, "the task of an old key", c.Submit(api.TaskSpec{Action: "run", Target: "old", IdempotencyKey: "old", Customer: "ann"}), old)

		pay := func(customer string) api.TaskSpec {
			s := *payment("", "receipt").Task
			s.Customer = customer
			return s
		}
		paid := c.Submit(pay("ann"))
		must(c.Admin.Approve(ctx, paid, api.Judgement{By: "boss"}))(t)
		take(c, "bank", "pay:bank").complete(`"receipt of ann"`)
		long := jobOf("bob", "")
		long.LeaseSeconds = 3600
		c.Submit(long)
		h := take(c, "a", "run:job")
		check := func(when string) {
			c.ExpectCode("customer_differs", nodetest.Err(c.Admin.Submit(ctx, pay("bob"))))
			inherited := pay("")
			inherited.CreatorTaskID = h.TaskID
			c.ExpectCode("customer_differs", nodetest.Err(c.Admin.Submit(ctx, inherited)))
			expect(t, when+": the error of a child", h.save(payment(when, "receipt"))[0].ErrorCode, "customer_differs")
			expect(t, when+": the task of the same customer", c.Submit(pay("ann")), paid)
		}
		check("stored")
		c.Advance(time.Minute)
		c.Eventually("the effect's eviction", func() error {
			if nodetest.Code(nodetest.Err(c.Admin.Task(ctx, paid, 0))) != "task_not_found" {
				return errors.New("it is stored")
			}
			return nil
		})
		check("evicted")

		chat := messageOf("ann", "chat-1")
		chat.IdempotencyKey = "first"
		expect(t, "the customer of the chat", c.Task(must(c.Admin.SendKeyed(ctx, chat))(t).TaskID).Customer, "ann")
		chat.Task.Customer = "bob"
		c.ExpectCode("customer_differs", nodetest.Err(c.Admin.SendKeyed(ctx, chat)))
		c.ExpectCode("customer_differs", nodetest.Err(c.Admin.SendKeyed(ctx, messageOf("bob", "chat-1"))))

		for _, creator := range []string{h.TaskID, c.Submit(jobOf("ann", ""))} {
			lock := messageOf("", "mutex")
			lock.Task.CreatorTaskID = creator
			expect(t, "the customer of a shared key", c.Task(must(c.Admin.SendKeyed(ctx, lock))(t).TaskID).Customer, "")
		}
		c.VerifyLedgers()
	})
}

// The root is a keyed run, which only its shard's leader can describe.
func TestSubmissionWithoutCustomersNeedsNoDistantAncestor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		root := must(c.Admin.SendKeyed(t.Context(), messageOf("", "chat")))(t).TaskID
		onOtherShard := func(fleet, creator string) (api.TaskSpec, string) {
			for i := 0; ; i++ {
				s := api.TaskSpec{FleetID: fleet, Action: "run", Target: "job", IdempotencyKey: fmt.Sprint(i), CreatorTaskID: creator}
				if id := c.Submit(s); c.ShardOf(id) != c.ShardOf(root) {
					return s, id
				}
			}
		}
		_, creator := onOtherShard("tools", root)
		last, _ := onOtherShard("reports", creator)
		for shard := range uint32(5) {
			c.TransferLeader(shard, c.Nodes[0])
		}
		c.TransferLeader(c.ShardOf(root), c.Nodes[2])
		c.Partition(c.Nodes[2])
		began := time.Now()
		must(c.ClientOf(c.Nodes[0]).Submit(t.Context(), last))(t)
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the submission took %v while the root's shard had no leader, want no wait", took)
		}
		c.Heal()
	})
}

func TestScheduleChangesItsCustomer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		handler := api.WithCreator(t.Context(), c.Submit(jobOf("eve", "")))
		for _, customer := range []string{"ann", "bob"} {
			must(c.Admin.PutSchedule(t.Context(), api.Schedule{Name: "s", Cron: "@yearly", Task: jobOf(customer, "")}))(t)
			run := must(c.Admin.TriggerSchedule(handler, api.ScheduleTrigger{Name: "s"}))(t)
			expect(t, "the customer of a run that a handler has triggered", c.Task(run.TaskID).Customer, customer)
			c.Advance(time.Second)
		}
	})
}

// The last release decodes everything that such a cluster has stored, because no customer gets in.
func TestHeldFormatRefusesCustomers(t *testing.T) {
	options := nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.FormatNow }}
	options.Config = func(cfg *node.Config) { cfg.HoldFormat = ledger.Format8 }
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		h := start(c)
		const spec = `{"action":"run","target":"job","customer":"ann"}`
		for _, x := range [][3]string{
			{"POST", "/v1/tasks", spec},
			{"POST", "/v1/actions", `{"agent_id":"a",` + spec[1:]},
			{"POST", "/v1/tasks/" + h.TaskID + "/steps", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"steps":[{"name":"c","task":%s}]}`, h.Epoch, spec)},
			{"PUT", "/v1/schedules/s", `{"cron":"@daily","task":` + spec + `}`},
			{"GET", "/v1/tasks?customer=ann", ""},
			{"GET", "/v1/tasks?no_parent=true", ""},
			{"POST", "/v1/task-bulk?customer=ann", `{"verb":"cancel","dry_run":true}`},
		} {
			if _, response := n.Fetch(x[0], x[1], "", x[2], "Content-Type", "application/json"); !strings.Contains(response, "upgrade_not_finished") {
				t.Errorf("%v: %s, want upgrade_not_finished", x, response)
			}
		}
		c.ExpectCode("upgrade_not_finished", nodetest.Err(c.Admin.SendKeyed(ctx, messageOf("ann", "k"))))
		expect(t, "the number of tasks", must(c.Admin.CountTasks(ctx, api.TaskCountRequest{}))(t).Count, 1)
		expect(t, "the number of schedules", len(must(c.Admin.Schedules(ctx, api.ScheduleFilter{}))(t).Schedules), 0)
	})
}

func TestLinkCopiesTheCustomer(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		for _, customer := range []string{"ann", "bob", ""} {
			s := w.spec(w.plain, "of-"+customer)
			s.Customer = customer
			id := w.origin.Submit(s)
			l := w.work(w.plain)
			expect(t, "the customer of the copy", l.Customer, customer)
			w.complete(l, "1")
			w.expectResult(id, "1")
		}
	})
}

func TestLinkOmitsTheCustomerForAnOlderReceiver(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format8 }}, func(t *testing.T, l *linked) {
		w := l.up()
		s := w.spec(w.plain, "k")
		s.Customer = "ann"
		id := w.origin.Submit(s)
		copied := w.work(w.plain)
		expect(t, "the customer of the copy", copied.Customer, "")
		w.complete(copied, "1")
		w.expectResult(id, "1")
	})
}

// An idle link compares its clusters only once an hour. An effect crosses in other requests than a plain task.
func TestIdleLinkCopiesTheCustomerAfterTheReceiversUpgrade(t *testing.T) {
	options := nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.FormatNow }}
	options.Config = func(cfg *node.Config) { cfg.HoldFormat = ledger.Format8 }
	for _, isEffect := range []bool{false, true} {
		runLinked(t, options, func(t *testing.T, l *linked) {
			w := l.up()
			action := w.plain
			if isEffect {
				action = w.effect
			}
			w.origin.Advance(10 * time.Minute)
			must(w.receiver.Admin.ReleaseFormat(t.Context()))(t)
			w.origin.Advance(time.Minute)
			s := w.spec(action, "k")
			s.Customer = "ann"
			w.origin.Submit(s)
			expect(t, "the customer of the copy of "+action, w.work(action).Customer, "ann")
		})
	}
}
