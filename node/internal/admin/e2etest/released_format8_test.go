//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// checkFormat8WorkContinues finishes the work in the data of release 356e1cfd. It has the tasks of fe046e8f
// and these in the fleet "hostel", by idempotency key. The release's Go SDK saved the steps, with the handlers of
// declareBookings. Each book:bed task has finished the step "quote".
//
//	refundable   has completed the effect "pay-refundable", whose undo is an effect too, and waits for the signal "continue"
//	paid         the same, with the effect "pay-paid"
//	retried      a dead letter that has failed again after a retry with the key "first-retry"
//	printed      the completed task of a command, with an output patch
//	dependency   is ready, and "dependent-0" on another shard waits for it
//
// The fleets "hostel" and "lobby" have their own retention. In "lobby", it has deleted the other task of a dead
// letter's session. The credential "speech" has a price for seconds of audio.
//
// The directory "cabin" has the data of a site that was restored from a backup. The restore has skipped one time of the
// schedule "minutely". The site has these tasks:
//
//	adopted    an upload that the restore has lost, and that has taken over its completed copy when it was repeated
//	reused     an upload whose copy is ready, and has superseded the completed copy of a purged task
//	unstarted  an effect that waits for its verifier before its first attempt
func checkFormat8WorkContinues(c *realtime.SecureCluster, tools *toolServer) {
	hostel := &servedFleet{cluster: c, ids: map[string]string{}}
	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	hostel.ctx = ctx
	for _, x := range hostel.list(api.TaskFilter{FleetID: "hostel"}) {
		hostel.ids[x.IdempotencyKey] = x.TaskID
	}
	hostel.checkRetention()
	hostel.checkRetryIsRemembered()
	if x := hostel.task(hostel.ids["printed"]); x.OutputPatch != storedOutputPatch {
		c.T.Errorf("the command's task has the output patch %q, want %q", x.OutputPatch, storedOutputPatch)
	}
	app, err := durable.New(durable.Config{Client: c.Admin, Fleet: "hostel"})
	hostel.must(err)
	var payments paymentCounts
	hostel.order = declareBookings(app, &payments)
	durable.Task(app, "air:room", markAsNew)
	durable.Task(app, "store:log", markAsNew)
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			c.T.Error(err)
		}
	})
	hostel.wantResult("dependent-0", "new dependent-0")
	hostel.finishBookings(&payments)
	hostel.finishRestoredSite()
	checkFormat7WorkContinues(c, tools)
}

// storedOutputPatch turns the result "two nights" into the output "  two nights \n\n".
const storedOutputPatch = "AJKAShUAAiAgCgMgCgo"

func (f *servedFleet) checkRetention() {
	const year = 365 * 24 * time.Hour
	t := f.cluster.T
	page, err := f.cluster.Admin.Retentions(f.ctx)
	f.must(err)
	for fleet, want := range map[string][2]time.Duration{"hostel": {50 * year, 100 * year}, "lobby": {time.Minute, time.Minute}} {
		if !slices.ContainsFunc(page.Retentions, func(r api.Retention) bool {
			return r.FleetID == fleet && r.TasksMillis == want[0].Milliseconds() && r.KeysMillis == want[1].Milliseconds()
		}) {
			t.Errorf("the retentions are %+v, want %v for the tasks and keys of %s", page.Retentions, want, fleet)
		}
	}
	if x := f.task(f.only("lobby", "greet").TaskID); !x.SessionGap {
		t.Errorf("the session's remaining task is %+v, want a session gap", x)
	}
}

// checkRetryIsRemembered repeats the stored retry. It must run before a worker could finish the task.
func (f *servedFleet) checkRetryIsRemembered() {
	id := f.ids["retried"]
	req, err := http.NewRequestWithContext(f.ctx, http.MethodPost, "http://localhost/v1/tasks/"+id+"/retry", strings.NewReader("{}"))
	f.must(err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Idempotency-Key", "first-retry")
	resp, err := socketClient(f.cluster, 0).Do(req)
	f.must(err)
	defer resp.Body.Close()
	if state := f.task(id).State; resp.StatusCode != http.StatusOK || state != "failed" {
		f.cluster.T.Errorf("the repeated retry has the status %d, and the task is %s; want 200 and failed", resp.StatusCode, state)
	}
}

func (f *servedFleet) finishBookings(payments *paymentCounts) {
	t, admin := f.cluster.T, f.cluster.Admin
	_, err := admin.Retry(f.ctx, f.ids["retried"])
	f.must(err)
	f.wantResult("retried", "stored quote")
	f.must(f.order.Handle(f.ids["paid"]).Signal(f.ctx, "continue", "continued"))
	f.wantResult("paid", "stored quote, stored paid, continued")

	refundable := f.ids["refundable"]
	_, err = admin.Cancel(f.ctx, refundable, "not wanted")
	f.must(err)
	f.cluster.Eventually("the booking is rolled back", func() error {
		if state := f.task(refundable).State; state != "rolled_back" {
			return fmt.Errorf("the task is %s", state)
		}
		return nil
	})
	// The release may have run the undo after its backup. A verifier finds that refund only under the release's key.
	if refund := f.only("hostel", "refund"); refund.IdempotencyKey != storedRefundKey {
		t.Errorf("the refund has the key %s, want %s", refund.IdempotencyKey, storedRefundKey)
	}
	if charges, refunds := payments.charges.Load(), payments.refunds.Load(); charges != 0 || refunds != 1 {
		t.Errorf("the bookings made %d charges and %d refunds, want 0 and 1", charges, refunds)
	}
}

// storedRefundKey is the key that the release gives to the undo of the task "refundable".
const storedRefundKey = "undo-t000g38n2b4b2grm1klcn7rffms-111a486ad5e53cb1"

// finishRestoredSite starts the stored site and its link.
func (f *servedFleet) finishRestoredSite() {
	t := f.cluster.T
	site, stop := f.startStoredSite("cabin")
	defer stop()
	schedule, err := site.Schedule(f.ctx, "default", "minutely")
	if err != nil || schedule.SkippedByRestore == nil || schedule.SkippedByRestore.Count != 1 {
		t.Errorf("the restore has skipped %v, %v; want one time", schedule.SkippedByRestore, err)
	}
	f.verifyUnstartedEffect(site)
	want := map[string]string{"adopted": `"stored adopted"`, "reused": `"new second"`}
	f.cluster.Eventually("the uploads complete", func() error { return checkResults(f.ctx, site, want) })

	// A copy is adopted only once, so the next task with its key must run.
	_, err = site.Bulk(f.ctx, api.TaskFilter{IdempotencyKey: "adopted"}, api.BulkRequest{Verb: api.BulkPurge}, nil)
	f.must(err)
	_, err = site.Submit(f.ctx, api.TaskSpec{Action: "store", Target: "log", Input: json.RawMessage(`"adopted"`), IdempotencyKey: "adopted"})
	f.must(err)
	want["adopted"] = `"new adopted"`
	f.cluster.Eventually("the repeated upload completes", func() error { return checkResults(f.ctx, site, want) })
	if got := len(f.list(api.TaskFilter{FleetID: "cabin", Action: "store"})); got != 4 {
		t.Errorf("the hub has %d copies, want 2 for each of the 2 keys", got)
	}
}

// verifyUnstartedEffect reports that the lost history has performed the effect, which completes it without an attempt.
func (f *servedFleet) verifyUnstartedEffect(site *client.Client) {
	t := f.cluster.T
	page, err := site.Tasks(f.ctx, api.TaskFilter{IdempotencyKey: "unstarted"})
	if err != nil || len(page.Tasks) != 1 {
		t.Fatalf("the site has the effects %+v, %v; want one", page.Tasks, err)
	}
	id := page.Tasks[0].TaskID
	if x, err := site.Task(f.ctx, id, 0); err != nil || x.State != "unknown" || !x.Unstarted {
		t.Errorf("the effect is %+v, %v; want unknown and unstarted", x, err)
	}
	_, err = site.Register(f.ctx, api.Manifest{AgentID: "verifier", Capabilities: []api.Capability{{Action: "check", Target: "door"}}})
	f.must(err)
	got, err := site.Lease(f.ctx, api.LeaseRequest{AgentID: "verifier", WaitSeconds: 60})
	if err != nil || len(got.Tasks) != 1 {
		t.Fatalf("the verifier got %+v, %v; want one lease", got, err)
	}
	yes := api.Settlement{TaskID: got.Tasks[0].TaskID, Epoch: got.Tasks[0].Epoch, Verdict: "complete", Result: json.RawMessage("true")}
	_, err = site.Settle(f.ctx, "verifier", []api.Settlement{yes})
	f.must(err)
	f.cluster.Eventually("the effect completes", func() error {
		x, err := site.Task(f.ctx, id, 0)
		if err == nil && x.State != "completed" {
			err = fmt.Errorf("it is %s", x.State)
		}
		return err
	})
}

// paymentCounts counts the runs of the bookings' effects.
type paymentCounts struct{ charges, refunds atomic.Int32 }

// declareBookings declares the handlers of the stored tasks, whose input is their idempotency key.
func declareBookings(app *durable.App, payments *paymentCounts) *durable.Declared[string, string] {
	counted := func(capability string, runs *atomic.Int32) *durable.Declared[string, string] {
		perform := func(ctx context.Context, key string) (string, error) {
			runs.Add(1)
			return markAsNew(ctx, key)
		}
		verify := func(_ context.Context, key string) (string, bool, error) { return "new " + key, runs.Load() > 0, nil }
		return durable.Effect(app, capability, perform, verify)
	}
	charge := counted("charge:guest", &payments.charges)
	refund := counted("refund:guest", &payments.refunds)
	return durable.Task(app, "book:bed", func(ctx context.Context, key string) (string, error) {
		quote, err := markedStep(ctx, "quote")
		if err != nil || key == "retried" {
			return quote, err
		}
		receipt, err := durable.Call(ctx, "pay", charge, key, durable.Key("pay-"+key), durable.UndoWith(refund, key))
		if err != nil {
			return "", err
		}
		end, err := durable.Signal[string](ctx, "continue")
		return quote + ", " + receipt + ", " + end, err
	})
}
