//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// checkFormat6WorkContinues finishes the work in the data of release 7b2c5663. It has the tasks of b5ab321a
// and these in the fleet "depot", by idempotency key. The release's Go SDK saved the steps, with the handlers of
// declareCrates. Each ship:crate task has finished the step "pack".
//
//	outage     is retried in an outage of the step "send", beyond its three retries; a retry has ended one backoff
//	explicit   a dead letter after the same outage, because its submitter set three retries
//	parent     will resume its child, which met an outage after the step "quote"
//	recorded   has recorded a submission without a key, and waits for the signal "continue"
//	lender     has lent the lock "dock" to its child, which waits for the signal "continue"
//	shared-1   is rolled back, but has left the effect "pay" to the two workflows that share it
//	shared-2   waits for the signal "continue", like shared-3
//	classes    has taken on the class "pii" from a child, and waits for the same signal
//	crashed    a weigh:crate task whose lease has expired twice
//
// Of the keys of count:crates, "retried" has a queued retry of a run that failed before the state changed.
// The message of "cancelled" was cancelled unread, and "deleted" was deleted with a reason.
//
// The link of the site "kiosk" holds the task "stock". The fleet "gone" had a keyed state, and is purged.
// Dead letters of "depot" have their own retention, and the credential "tools" is for an MCP server.
func checkFormat6WorkContinues(c *realtime.SecureCluster) {
	depot := &servedFleet{cluster: c, ids: map[string]string{}}
	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	depot.ctx = ctx
	for _, x := range depot.list(api.TaskFilter{FleetID: "depot"}) {
		depot.ids[x.IdempotencyKey] = x.TaskID
	}
	app, err := durable.New(durable.Config{Client: c.Admin, Fleet: "depot"})
	depot.must(err)
	depot.order = declareCrates(app)
	count := declareCount(app)
	durable.Task(app, "weigh:crate", markAsNew)
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			c.T.Error(err)
		}
	})
	depot.finishOutages()
	depot.finishWaitingCrates()
	depot.rollBackSharedEffect()
	depot.finishCounts(count)
	depot.finishSiteTask()
	depot.checkPurgedHistoryIsHidden()
	checkFormat5WorkContinues(c)
}

func (f *servedFleet) list(filter api.TaskFilter) []api.Task {
	f.cluster.T.Helper()
	filter.Limit = 100
	page, err := f.cluster.Admin.Tasks(f.ctx, filter)
	f.must(err)
	return page.Tasks
}

// only returns the single task of an action in a fleet.
func (f *servedFleet) only(fleet, action string) api.Task {
	f.cluster.T.Helper()
	tasks := f.list(api.TaskFilter{FleetID: fleet, Action: action})
	if len(tasks) != 1 {
		f.cluster.T.Fatalf("fleet %s has %d tasks with the action %s, want 1", fleet, len(tasks), action)
	}
	return tasks[0]
}

func (f *servedFleet) finishOutages() {
	f.wantResult("outage", "stored pack, new send")
	f.wantResult("parent", "stored pack, stored quote, new book")
	f.only("depot", "book")
	_, err := f.cluster.Admin.Retry(f.ctx, f.ids["explicit"])
	f.must(err)
	f.wantResult("explicit", "stored pack, new send")
	f.wantResult("crashed", "new crashed")
}

func (f *servedFleet) finishWaitingCrates() {
	for _, id := range []string{f.ids["recorded"], f.ids["classes"], f.only("depot", "use").TaskID} {
		f.must(f.order.Handle(id).Signal(f.ctx, "continue", "continued"))
	}
	f.wantResult("recorded", "stored pack, continued")
	f.only("depot", "write")
	f.wantResult("lender", "stored pack, stored lift, continued")
	f.wantResult("classes", "stored pack, stored customer, new address")
	label, err := f.cluster.Admin.Task(f.ctx, f.only("depot", "print").TaskID, 0)
	if err != nil || label.Provenance == nil || !slices.Contains(label.Provenance.Classes, "pii") {
		f.cluster.T.Errorf("a new child has the provenance %+v, %v; want the class pii of its parent", label.Provenance, err)
	}
}

// rollBackSharedEffect cancels the remaining callers of the effect. Only the last one may undo it.
func (f *servedFleet) rollBackSharedEffect() {
	for want, key := range []string{"shared-2", "shared-3"} {
		_, err := f.cluster.Admin.Cancel(f.ctx, f.ids[key], "not wanted")
		f.must(err)
		f.cluster.Eventually(key+" is rolled back", func() error {
			x, err := f.cluster.Admin.Task(f.ctx, f.ids[key], 0)
			if err == nil && x.State != "rolled_back" {
				err = errors.New("the task is " + x.State)
			}
			return err
		})
		if refunds := f.list(api.TaskFilter{FleetID: "depot", Action: "refund"}); len(refunds) != want {
			f.cluster.T.Errorf("%d refunds after the rollback of %s, want %d", len(refunds), key, want)
		}
	}
}

func (f *servedFleet) finishCounts(count *durable.Declared[[]string, []string]) {
	for key, want := range map[string][]string{
		"retried":   {"stored first", "new late", "new last"},
		"cancelled": {"new last"},
		"deleted":   {"new last"},
	} {
		message, err := count.Send(f.ctx, key, "crate", "last")
		f.must(err)
		if got, err := message.Result(f.ctx); err != nil || !slices.Equal(got, want) {
			f.cluster.T.Errorf("key %s has the state %q, %v; want %q", key, got, err, want)
		}
	}
}

// finishSiteTask replaces the site's device. The new one must run the task that the old one held.
func (f *servedFleet) finishSiteTask() {
	t, hub := f.cluster.T, f.cluster.Nodes[0]
	stock := f.only("kiosk", "count")
	enrolment, err := f.cluster.Admin.ReplaceSite(f.ctx, "kiosk")
	f.must(err)
	quiet := slog.New(slog.DiscardHandler)
	device, err := node.Open(node.Config{DataDir: t.TempDir(), NoListen: true, Shards: 1, Logger: quiet})
	f.must(err)
	defer func() { f.must(device.Close()) }()
	f.must(device.AwaitReady(f.ctx))
	site, err := device.Client(client.Config{})
	f.must(err)
	defer site.Close()
	app, err := durable.New(durable.Config{Client: site})
	f.must(err)
	durable.Task(app, "count:stock", markAsNew)

	ctx, cancel := context.WithCancel(f.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	file := link.File{Site: "kiosk", Token: enrolment.Token, Addresses: []string{"https://" + hub.APIAddr()}, Authority: realtime.RingOf(hub).Authority()}
	running.Go(func() {
		if err := link.Run(ctx, link.Config{Site: site, File: file, Take: []string{"count:*"}, Logger: quiet}); err != nil {
			t.Error(err)
		}
	})
	running.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			t.Error(err)
		}
	})
	f.ids["stock"] = stock.TaskID
	f.wantResult("stock", "new stock")
}

// checkPurgedHistoryIsHidden reuses the name of the purged fleet. Only the cluster's admins may read its earlier tasks' records.
func (f *servedFleet) checkPurgedHistoryIsHidden() {
	_, err := f.cluster.Admin.PutFleet(f.ctx, api.Fleet{FleetID: "gone"})
	f.must(err)
	successor, _ := f.cluster.As(0, api.NewToken{Name: "successor", Roles: []string{"admin"}, FleetID: "gone"})
	countRecords := func(reader *client.Client) int {
		page, err := reader.Audit(f.ctx, api.AuditFilter{FleetID: "gone", Action: "count", Shard: -1})
		f.must(err)
		return len(page.Records)
	}
	if all, visible := countRecords(f.cluster.Admin), countRecords(successor); all == 0 || visible != 0 {
		f.cluster.T.Errorf("the new fleet reads %d of the purged fleet's %d records, want none of some", visible, all)
	}
}

// declareCrates declares the handlers of the stored tasks, whose input is their idempotency key.
func declareCrates(app *durable.App) *durable.Declared[string, string] {
	note := durable.Task(app, "write:note", markAsNew)
	pay := durable.Effect(app, "charge:card", markAsNew, nil)
	refund := durable.Task(app, "refund:card", markAsNew)
	customer := durable.Task(app, "read:customer", markAsNew, durable.DataClass("pii"))
	label := durable.Task(app, "print:address", markAsNew)
	truck := durable.Task(app, "book:truck", func(ctx context.Context, _ string) (string, error) {
		quote, err := markedStep(ctx, "quote")
		if err != nil {
			return "", err
		}
		booking, err := markedStep(ctx, "book")
		return quote + ", " + booking, err
	})
	crane := durable.Task(app, "use:crane", func(ctx context.Context, _ string) (string, error) {
		return atDock(ctx, func() (string, error) {
			lift, err := markedStep(ctx, "lift")
			if err != nil {
				return "", err
			}
			end, err := durable.Signal[string](ctx, "continue")
			return lift + ", " + end, err
		})
	})
	ship := func(ctx context.Context, key string) (string, error) {
		kind, _, _ := strings.Cut(key, "-")
		switch kind {
		case "outage", "explicit":
			return markedStep(ctx, "send")
		case "parent":
			return durable.Call(ctx, "truck", truck, key)
		case "lender":
			return atDock(ctx, func() (string, error) { return durable.Call(ctx, "crane", crane, key) })
		case "recorded":
			if _, err := note.Submit(ctx, "note"); err != nil {
				return "", err
			}
			return durable.Signal[string](ctx, "continue")
		case "shared":
			if _, err := durable.Call(ctx, "pay", pay, "order", durable.Key("pay"), durable.UndoWith(refund, "order")); err != nil {
				return "", err
			}
			return durable.Signal[string](ctx, "continue")
		case "classes":
			name, err := durable.Call(ctx, "customer", customer, "customer")
			if err != nil {
				return "", err
			}
			if _, err := durable.Signal[string](ctx, "continue"); err != nil {
				return "", err
			}
			address, err := durable.Call(ctx, "label", label, "address")
			return name + ", " + address, err
		}
		return "", client.Permanent(fmt.Errorf("no stored task has the key %q", key))
	}
	return durable.Task(app, "ship:crate", func(ctx context.Context, key string) (string, error) {
		pack, err := markedStep(ctx, "pack")
		if err != nil {
			return "", err
		}
		outcome, err := ship(ctx, key)
		return pack + ", " + outcome, err
	})
}

// atDock calls use while it holds the lock "dock".
func atDock(ctx context.Context, use func() (string, error)) (outcome string, err error) {
	err = durable.Current(ctx).Reserve(ctx, api.NewReservation{Name: "dock"}, func(api.Reservation) (err error) {
		outcome, err = use()
		return err
	})
	return outcome, err
}

func declareCount(app *durable.App) *durable.Declared[[]string, []string] {
	return durable.Keyed(app, "count:crates", func(ctx context.Context, counted []string) ([]string, error) {
		crate, err := durable.Signal[string](ctx, "crate")
		if err != nil {
			return nil, err
		}
		marked, err := durable.Step(ctx, "mark", markAsNew, crate)
		return append(counted, marked), err
	})
}
