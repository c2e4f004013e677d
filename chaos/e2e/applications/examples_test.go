//go:build e2e

package applications

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// An example is one application in one language. Each language has a fleet of its own.
type example struct {
	*testing.T
	cluster
	fleet string
	env   []string
	// The commands of the first worker, and of the one that replaces it in the middle of a task.
	first, second []string
}

var (
	scenarios    = map[string]func(example){"research": research, "refund": refund, "export": export}
	exampleNames = slices.Sorted(maps.Keys(scenarios))
)

func TestExamples(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	inEachLanguage(t, func(t *testing.T, name string, build language) {
		programs := build(t, checkout, checkout+"/docs/examples/"+name, exampleNames...)
		c.runExamples(t, name, programs, programs)
		if name == "python" {
			argv := build(t, checkout, checkout+"/docs/examples/python", "order")["order"]
			t.Run("order", func(t *testing.T) { saga(example{t, c, "saga", c.environment(t, "saga"), argv, argv}) })
		}
	})
}

// inEachLanguage runs its subtests at once. They mostly wait, so they are not limited by -parallel.
func inEachLanguage(t *testing.T, test func(t *testing.T, name string, build language)) {
	var all sync.WaitGroup
	for name, build := range languages {
		all.Go(func() { t.Run(name, func(t *testing.T) { test(t, name, build) }) })
	}
	all.Wait()
}

func (c cluster) runExamples(t *testing.T, fleet string, first, second map[string][]string) {
	env := c.environment(t, fleet)
	var all sync.WaitGroup
	for name, scenario := range scenarios {
		all.Go(func() {
			t.Run(name, func(t *testing.T) { scenario(example{t, c, fleet, env, first[name], second[name]}) })
		})
	}
	all.Wait()
}

func (e example) startWorker(argv []string, m *mock) *process {
	return start(e.T, argv, with(e.env, "MODEL_URL="+m.URL, "BANK_URL="+m.URL))
}

func (e example) begin(action, target string, input any) string {
	return e.submit(e.T, api.TaskSpec{FleetID: e.fleet, Action: action, Target: target, Input: encode(input)})
}

// research reads the draft while the model is still writing it, and replaces the worker during the question.
func research(e example) {
	m := startMock(e.T, nil)
	worker, id := e.startWorker(e.first, m), e.begin("research", "topic", "tides")
	ctx, cancel := context.WithTimeout(e.Context(), timeout)
	defer cancel()
	draft, endDraft := "", sync.OnceFunc(func() { close(m.endDraft) })
	must(e.T, e.admin.Stream(ctx, id, "", func(event api.StreamEvent) error {
		switch event.Type {
		case "text":
			if draft += event.Text; draft == draftStart {
				endDraft()
			}
		case "question":
			eventually(e.T, "the task to suspend", func() bool {
				return decode[api.Task](e.T, e.get(e.T, "/v1/tasks/"+id)).State == "submitted"
			})
			worker.kill()
			worker = e.startWorker(e.second, m)
			_, err := e.admin.Signal(ctx, id, api.SignalRequest{Name: "angle", Value: encode("sailors"), Key: "answer"})
			return err
		}
		return nil
	}))
	notes := "notes on https://example.org/a\nnotes on https://example.org/b"
	equal(e.T, "streamed text", draft, draftStart+notes)
	equal(e.T, "result", decode[string](e.T, e.result(e.T, id).Result), "revised for sailors\n"+draft)
	for _, prompt := range []string{"plan: tides", "read: https://example.org/a", "write: " + notes, "revise: sailors\n" + draft} {
		equal(e.T, "calls with the prompt "+prompt, m.callsOf(prompt), 1)
	}
}

// refund kills the worker after the bank has paid and before it responds.
func refund(e example) {
	paid := make(chan struct{}, 8)
	m := startMock(e.T, func(r *http.Request) {
		paid <- struct{}{}
		<-r.Context().Done()
	})
	worker := e.startWorker(e.first, m)
	denied := e.result(e.T, e.begin("refund", "order", map[string]any{"id": "fraud-1", "cents": 100}))
	equal(e.T, "result of a denied refund", strings.TrimSuffix(string(denied.Result), "null"), "")

	id := e.begin("refund", "order", map[string]any{"id": "order-1", "cents": 1250})
	var payments []api.Task
	eventually(e.T, "the payment to be declared", func() bool {
		payments = e.tasks(e.T, api.TaskFilter{FleetID: e.fleet, Action: "pay"})
		return len(payments) > 0
	})
	eventually(e.T, "the refund to suspend", func() bool {
		return decode[api.Task](e.T, e.get(e.T, "/v1/tasks/"+id)).State == "submitted"
	})
	equal(e.T, "payments before the approval", m.paymentsOf("order-1"), 0)
	access, err := e.Client(e.Context(), "approver-"+e.fleet, "approver") // the submitter may not approve
	must(e.T, err)
	approver, err := client.New(access)
	must(e.T, err)
	defer approver.Close()
	_, err = approver.Approve(e.Context(), payments[0].TaskID, api.Judgement{})
	must(e.T, err)
	receive(e.T, "the payment", paid)
	worker.kill()
	e.startWorker(e.second, m)
	equal(e.T, "result", decode[string](e.T, e.result(e.T, id).Result), receipt("order-1"))
	equal(e.T, "payments", m.paymentsOf("order-1"), 1)
	equal(e.T, "payments of the denied refund", m.paymentsOf("fraud-1"), 0)
	equal(e.T, "judgements", m.callsOf("judge: order-1"), 1)
}

// saga lets an order fail during an outage of the warehouse, and retries it on another worker.
func saga(e example) {
	var ships atomic.Bool
	var requests []string
	m := startMock(e.T, nil)
	m.mux.HandleFunc("POST /shop/{action}", func(w http.ResponseWriter, r *http.Request) {
		in := read[struct{ Key, Order string }](r)
		if r.PathValue("action") == "ship" && !ships.Load() {
			http.Error(w, "the warehouse is unavailable", http.StatusServiceUnavailable)
			return
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		requests = append(requests, r.PathValue("action")+" "+in.Key)
		respond(w, map[string]string{"receipt": receipt(in.Order)})
	})
	worker := e.startWorker(e.first, m)
	input := encode(map[string]any{"id": "order-1", "cents": 900})
	id := e.submit(e.T, api.TaskSpec{FleetID: e.fleet, Action: "place", Target: "order", Input: input, IdempotencyKey: "k"})
	eventually(e.T, "the order to be rolled back", func() bool {
		return decode[api.Task](e.T, e.get(e.T, "/v1/tasks/"+id)).State == "rolled_back"
	})
	worker.kill()
	ships.Store(true)
	e.startWorker(e.second, m)
	_, err := e.admin.Retry(e.Context(), id)
	must(e.T, err)
	equal(e.T, "result", decode[string](e.T, e.result(e.T, id).Result), receipt("order-1"))
	m.mu.Lock()
	defer m.mu.Unlock()
	equal(e.T, "requests", strings.Join(slices.Compact(requests), ", "), "charge k, recall k, refund k, charge k~2, ship k~2")
}

func export(e example) {
	e.startWorker(e.first, startMock(e.T, nil))
	schedule := decode[api.Schedule](e.T, e.get(e.T, "/v1/schedules/export:all?fleet_id="+e.fleet))
	equal(e.T, "schedule", schedule.Cron+" "+schedule.Zone, "30 2 * * * Europe/Berlin")
	schedule.Task.FleetID = e.fleet
	id := e.submit(e.T, schedule.Task)
	equal(e.T, "exports", string(e.result(e.T, id).Result), fmt.Sprint(len(jobs)))
	limit := decode[api.Limit](e.T, e.get(e.T, "/v1/limits/export:data?fleet_id="+e.fleet))
	equal(e.T, "limit", fmt.Sprint(limit.RunningEach, limit.StartsEach, limit.PerSeconds), "2 10 60")

	children := e.tasks(e.T, api.TaskFilter{FleetID: e.fleet, ParentTaskID: id})
	equal(e.T, "children", len(children), len(jobs))
	for _, child := range children {
		child = e.result(e.T, child.TaskID)
		job, file := decode[job](e.T, child.Input), decode[api.File](e.T, child.Result)
		equal(e.T, "limit of a child", string(encode(child.Limit)), string(encode(api.TaskLimit{Name: "export:data", Key: job.Customer})))
		want := []byte("customer,row\n")
		for row := range job.Rows {
			want = fmt.Appendf(want, "%s,%d\n", job.Customer, row)
		}
		if got := e.get(e.T, "/v1/tasks/"+file.TaskID+"/files/"+file.Name); string(got) != string(want) || file.Name != "all.csv" {
			e.Errorf("file %s of %+v has %d bytes, want %d: %.100q", file.Name, job, len(got), len(want), got)
		}
	}
}
