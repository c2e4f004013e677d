//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// checkFormat5WorkContinues finishes the work in the data of release b5ab321a. It has the tasks of e3ee4be
// and these in the fleet "shop", by idempotency key. The release's Python SDK saved the steps and declared
// the handlers' options. Each task has finished the step "charge".
//
//	undoable     has an undo step for the charge, and waits for the signal "continue"
//	handled      has replaced the failed step "label" with "backup", and waits for the same signal
//	backoff      did not catch the failure of "label", and is in a backoff of a minute
//	failed       a dead letter after the same failure
//	dismissed    the same, but dismissed
//	rolled-back  a dead letter whose charge is undone
//	parent       a dead letter whose child failed after the step "quote"
//
// The keys "idle" and "busy" of chat:user have a state. The key "busy" also has an unread message, and a
// run that has published a value and waits for the message "continue".
func checkFormat5WorkContinues(c *realtime.SecureCluster) {
	shop := &servedFleet{cluster: c, ids: map[string]string{}}
	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	page, err := c.Admin.Tasks(ctx, api.TaskFilter{FleetID: "shop", Limit: 100})
	shop.must(err)
	for _, x := range page.Tasks {
		shop.ids[x.IdempotencyKey] = x.TaskID
	}
	app, err := durable.New(durable.Config{Client: c.Admin, Fleet: "shop"})
	shop.must(err)
	shop.ctx = ctx
	shop.order = declareParcels(app)
	chat := declareChat(app)
	shop.checkDeclarationApplies()
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			c.T.Error(err)
		}
	})
	shop.finishParcels()
	shop.finishChats(chat)
	checkFormat4WorkContinues(c)
}

// checkDeclarationApplies must run before a worker replaces the stored declarations.
func (f *servedFleet) checkDeclarationApplies() {
	v, err := f.cluster.Admin.Submit(f.ctx, api.TaskSpec{FleetID: "shop", Action: "resend", Target: "parcel"})
	f.must(err)
	x, err := f.cluster.Admin.Cancel(f.ctx, v.TaskID, "only its options are needed")
	if err != nil || x.Priority != "high" {
		f.cluster.T.Errorf("a new task has the priority %q, %v; want high, as in the stored declaration", x.Priority, err)
	}
}

func (f *servedFleet) finishParcels() {
	admin := f.cluster.Admin
	f.must(f.order.Handle(f.ids["handled"]).Signal(f.ctx, "continue", ""))
	f.wantResult("handled", "stored charge, stored backup")
	for key, want := range map[string]string{
		"failed":      "stored charge, new label",
		"dismissed":   "stored charge, new label",
		"rolled-back": "new charge, new label",
		"parent":      "stored charge, stored quote, new book",
	} {
		_, err := admin.Retry(f.ctx, f.ids[key])
		f.must(err)
		f.wantResult(key, want)
	}

	_, err := admin.Cancel(f.ctx, f.ids["undoable"], "not wanted")
	f.must(err)
	f.cluster.Eventually("the stored undo step runs", func() error {
		x, err := admin.Task(f.ctx, f.ids["undoable"], 0)
		if err == nil && x.State != "rolled_back" {
			err = errors.New("the task is " + x.State)
		}
		return err
	})
	f.wantResult("backoff", "stored charge, new label")
}

func (f *servedFleet) finishChats(chat *durable.Declared[[]string, []string]) {
	if stage, err := durable.Published[string](f.ctx, chat.KeyHandle("busy"), "stage"); err != nil || stage != "read wait" {
		f.cluster.T.Errorf("the published stage is %q, %v; want \"read wait\"", stage, err)
	}
	_, err := chat.Send(f.ctx, "busy", "continue", "")
	f.must(err)
	for key, want := range map[string][]string{
		"idle": {"stored hello", "new bye"},
		"busy": {"stored hello", "stored wait", "new queued", "new bye"},
	} {
		message, err := chat.Send(f.ctx, key, "message", "bye")
		f.must(err)
		if got, err := message.Result(f.ctx); err != nil || !slices.Equal(got, want) {
			f.cluster.T.Errorf("key %s has the state %q, %v; want %q", key, got, err, want)
		}
	}
}

// markedStep returns "new NAME" if it runs. The release saved "stored NAME".
func markedStep(ctx context.Context, name string) (string, error) {
	return durable.Step(ctx, name, markAsNew, name)
}

func markAsNew(_ context.Context, text string) (string, error) { return "new " + text, nil }

// declareParcels declares the handlers of the stored tasks, whose input is their idempotency key.
func declareParcels(app *durable.App) *durable.Declared[string, string] {
	refund := durable.Task(app, "refund:parcel", markAsNew)
	carrier := durable.Task(app, "book:carrier", func(ctx context.Context, _ string) (string, error) {
		quote, err := markedStep(ctx, "quote")
		if err != nil {
			return "", err
		}
		booking, err := markedStep(ctx, "book")
		return quote + ", " + booking, err
	}, durable.Retries(0))
	parcel := func(ctx context.Context, key string) (string, error) {
		if key == "undoable" || key == "rolled-back" {
			if err := durable.Undo(ctx, "charge", refund, key); err != nil {
				return "", err
			}
		}
		charge, err := markedStep(ctx, "charge")
		if err != nil {
			return "", err
		}
		var outcome string
		switch key {
		case "undoable":
			outcome, err = durable.Signal[string](ctx, "continue")
		case "parent":
			outcome, err = durable.Call(ctx, "carrier", carrier, key)
		default:
			outcome, err = markedStep(ctx, "label")
		}
		var failure *durable.StepError
		if key == "handled" && errors.As(err, &failure) {
			if outcome, err = markedStep(ctx, "backup"); err == nil {
				_, err = durable.Signal[string](ctx, "continue")
			}
		}
		return charge + ", " + outcome, err
	}
	durable.Task(app, "resend:parcel", parcel)
	return durable.Task(app, "send:parcel", parcel)
}

func declareChat(app *durable.App) *durable.Declared[[]string, []string] {
	return durable.Keyed(app, "chat:user", func(ctx context.Context, history []string) ([]string, error) {
		message, err := durable.Signal[string](ctx, "message")
		if err != nil {
			return nil, err
		}
		if err := durable.Publish(ctx, "stage", "read "+message); err != nil {
			return nil, err
		}
		reply, err := durable.Step(ctx, "reply", markAsNew, message)
		if err == nil && message == "wait" {
			_, err = durable.Signal[string](ctx, "continue")
		}
		return append(history, reply), err
	})
}
