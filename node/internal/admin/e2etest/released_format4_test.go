//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// checkFormat4WorkContinues finishes the work in the data of release e3ee4be. It has the tasks of 554ff1b
// and these, by fleet and idempotency key. The release's Python SDK saved the steps in strict mode.
//
//	desk    order      has the step "quote", the effect "pay", and a question readdressed from ann to bob
//	desk    fork       a fork of order, which shares its effect and has reached the same question
//	desk    loop       has continued twice, and waits for the signal "stop"
//	desk    judged     completed, with an estimated charge and a verdict
//	desk    withdrawn  the same, but the charge is adjusted and the verdict withdrawn
//	desk    paused     its capability is paused
//	closed  disabled   its fleet is disabled
func checkFormat4WorkContinues(c *realtime.SecureCluster) {
	checkDurableWorkContinues(c)
	desk := serveStoredFleet(c, "desk")
	defer desk.stop()
	ctx := desk.ctx
	desk.finishOrder("order")
	desk.finishOrder("fork")
	desk.must(desk.order.Handle(desk.ids["loop"]).Signal(ctx, "stop", "stopped"))
	desk.wantResult("loop", "stored round 3, stopped")
	desk.must(c.Admin.WithdrawVerdict(ctx, desk.ids["judged"], "mistaken"))

	charges, err := c.Admin.Charges(ctx)
	if err != nil || len(charges.Charges) == 0 {
		c.T.Fatalf("stored charges: %+v, %v", charges, err)
	}
	for _, charge := range charges.Charges {
		desk.must(c.Admin.AdjustCharge(ctx, charge.ID, api.ChargeAdjustment{Money: new(0.5), Reason: "as invoiced"}))
	}

	if x, err := c.Admin.Task(ctx, desk.ids["paused"], 0); err != nil || x.State != "ready" {
		c.T.Errorf("the paused task is %s, %v; want ready", x.State, err)
	}
	_, err = c.Admin.ResumeTasks(ctx, api.Pause{FleetID: "desk", Capability: "print:label"})
	desk.must(err)
	desk.wantResult("paused", "paused")

	var refusal *api.Error
	if _, err := c.Admin.Submit(ctx, labelSpec("closed", "new")); !errors.As(err, &refusal) || refusal.Code != "fleet_disabled" {
		c.T.Errorf("submitting to the disabled fleet: %v; want fleet_disabled", err)
	}
	_, err = c.Admin.EnableFleet(ctx, "closed")
	desk.must(err)
	closed := serveStoredFleet(c, "closed")
	defer closed.stop()
	closed.wantResult("disabled", "disabled")
	checkReplicasAgree(c)
}

// checkGrownWorkContinues finishes the work of the same cluster after e3ee4be grew it from two task shards
// on three nodes to eight on five. The fleet "bulk" has 16 ready tasks from before the growth, and 32
// ready tasks and 4 orders from after it.
func checkGrownWorkContinues(c *realtime.SecureCluster) {
	bulk := serveStoredFleet(c, "bulk")
	defer bulk.stop()
	shards := map[uint32]bool{}
	for prefix, count := range map[string]int{"before-": 16, "after-": 32} {
		for i := range count {
			key := fmt.Sprint(prefix, i)
			v, err := c.Admin.Submit(bulk.ctx, labelSpec("bulk", key))
			if err != nil || !v.Replayed || v.TaskID != bulk.ids[key] {
				c.T.Fatalf("submitting %s again: %+v, %v; want task %s", key, v, err, bulk.ids[key])
			}
			bulk.wantResult(key, key)

			v, err = c.Admin.Submit(bulk.ctx, labelSpec("bulk", "new-"+key))
			bulk.must(err)
			id, err := ledger.ParseTaskID(v.TaskID)
			bulk.must(err)
			shards[id.Shard()] = true
		}
	}
	if len(shards) <= 4 {
		c.T.Errorf("new tasks went to the shards %v, want most of the eight", shards)
	}
	for i := range 4 {
		bulk.finishOrder(fmt.Sprint("order-", i))
	}
	checkFormat4WorkContinues(c)
}

func labelSpec(fleet, key string) api.TaskSpec {
	return api.TaskSpec{FleetID: fleet, Action: "print", Target: "label", Input: json.RawMessage(strconv.Quote(key)), IdempotencyKey: key}
}

// servedFleet is a stored fleet with a running worker.
type servedFleet struct {
	cluster *realtime.SecureCluster
	ctx     context.Context
	ids     map[string]string // by idempotency key
	order   *durable.Declared[string, string]
	bob     *durable.Declared[string, string] // order, with the token of the questions' addressee
	stop    func()
}

func serveStoredFleet(c *realtime.SecureCluster, fleet string) *servedFleet {
	f := &servedFleet{cluster: c, ids: map[string]string{}}
	page, err := c.Admin.Tasks(c.T.Context(), api.TaskFilter{FleetID: fleet, Limit: 100})
	f.must(err)
	for _, x := range page.Tasks {
		f.ids[x.IdempotencyKey] = x.TaskID
		if x.ForkedFrom != "" {
			f.ids["fork"] = x.TaskID // the node derives the key of a fork
		}
	}
	approver, err := durable.New(durable.Config{Client: c.With(0, storedToken(c)), Fleet: fleet})
	f.must(err)
	f.bob = declareOrders(approver)
	app, err := durable.New(durable.Config{Client: c.Admin, Fleet: fleet, Strict: true})
	f.must(err)
	f.order = declareOrders(app)

	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	var worker sync.WaitGroup
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			c.T.Error(err)
		}
	})
	f.ctx = ctx
	f.stop = func() {
		cancel()
		worker.Wait()
	}
	return f
}

// storedToken returns bob's token from the unpacked archive.
func storedToken(c *realtime.SecureCluster) string {
	var was struct{ Token string }
	b, err := os.ReadFile(filepath.Join(c.Dir, "expected.json"))
	if err == nil {
		err = json.Unmarshal(b, &was)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return was.Token
}

func (f *servedFleet) must(err error) {
	f.cluster.T.Helper()
	if err != nil {
		f.cluster.T.Fatal(err)
	}
}

func (f *servedFleet) wantResult(key, want string) {
	f.cluster.T.Helper()
	if got, err := f.order.Handle(f.ids[key]).Result(f.ctx); err != nil || got != want {
		f.cluster.T.Fatalf("task %s returned %q, %v; want %q", key, got, err, want)
	}
}

func (f *servedFleet) finishOrder(key string) {
	f.cluster.T.Helper()
	f.must(f.bob.Handle(f.ids[key]).Answer(f.ctx, "wrap", "blue"))
	f.wantResult(key, "stored quote, stored receipt, blue")
}

// declareOrders declares the handlers of the stored tasks. A stored step or effect that runs again changes
// its task's result.
func declareOrders(app *durable.App) *durable.Declared[string, string] {
	stored := func(context.Context, string) (string, error) { return "ran again", nil }
	pay := durable.Effect(app, "pay:order", stored, nil)
	durable.Task(app, "print:label", func(_ context.Context, text string) (string, error) { return text, nil })
	durable.Task(app, "count:rounds", func(ctx context.Context, number int) (string, error) {
		round, err := durable.Step(ctx, "round", stored, strconv.Itoa(number))
		if err != nil {
			return "", err
		}
		end, err := durable.Signal[string](ctx, "stop")
		return round + ", " + end, err
	})
	return durable.Task(app, "place:order", func(ctx context.Context, item string) (string, error) {
		quote, err := durable.Step(ctx, "quote", stored, item)
		if err != nil {
			return "", err
		}
		receipt, err := durable.Call(ctx, "pay", pay, item)
		if err != nil {
			return "", err
		}
		paper, err := durable.Ask[string](ctx, "wrap", "Which paper?", durable.To("ann"))
		return strings.Join([]string{quote, receipt, paper}, ", "), err
	})
}
