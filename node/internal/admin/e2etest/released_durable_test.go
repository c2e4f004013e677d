//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// The data of release 554ff1b has this work in the fleet "trips", by idempotency key. Its Python SDK
// saved the steps. Each plan:trip task has finished the step "draft" and the file "notes.txt", has
// the unread signal "ticket", and is suspended.
//
//	child          waits for a book:hotel task, which has an open question
//	sleep          in a sleep that ended after the nodes were killed
//	signal         waits for the signal "paid"
//	room-1, room-2 hold and wait for the only slot of the limit "rooms"
//
// The schedule "minutely" is active and "yearly" is paused. Nothing else depends on the date.
const storedFleet = "trips"

var storedNotes = strings.Repeat("a line of the notes\n", 100_000)

// Each backup was taken just before the nodes were killed.
func TestReleasedBackupContinuesDurableWork(t *testing.T) {
	t.Parallel()
	t.Run("554ff1b", func(t *testing.T) { checkDurableWorkContinues(restoreReleasedBackup(t, "554ff1b", true)) })
	t.Run("e3ee4be", func(t *testing.T) { checkFormat4WorkContinues(restoreReleasedBackup(t, "e3ee4be", false)) })
	t.Run("e3ee4be-grown", func(t *testing.T) { checkGrownWorkContinues(restoreReleasedBackup(t, "e3ee4be-grown", true)) })
	t.Run("b5ab321a", func(t *testing.T) { checkFormat5WorkContinues(restoreReleasedBackup(t, "b5ab321a", false)) })
	t.Run("7b2c5663", func(t *testing.T) { checkFormat6WorkContinues(restoreReleasedBackup(t, "7b2c5663", false)) })
	t.Run("fe046e8f", func(t *testing.T) {
		tools := startToolServer(t)
		checkFormat7WorkContinues(restoreReleasedBackup(t, "fe046e8f", false, tools.receiveCalls), tools)
	})
	t.Run("356e1cfd", func(t *testing.T) {
		tools := startToolServer(t)
		checkFormat8WorkContinues(restoreReleasedBackup(t, "356e1cfd", false, tools.receiveCalls), tools)
	})
}

func restoreReleasedBackup(t *testing.T, release string, paused bool, changes ...func(*node.Config)) *realtime.SecureCluster {
	t.Parallel()
	source := t.TempDir()
	unpack(t, "../../../testdata/released/"+release+".tar.zst", source)
	key, err := os.ReadFile(filepath.Join(source, "cluster.key"))
	if err != nil {
		t.Fatal(err)
	}
	c := &realtime.SecureCluster{Cluster: &realtime.Cluster{T: t, Dir: source}}
	t.Cleanup(c.Close)
	restored := filepath.Join(source, "restored")
	_, err = node.Restore(t.Context(), node.RestoreConfig{Backup: filepath.Join(source, "backup.qbk"), DataDir: restored,
		Members: []node.RestoreMember{{NodeID: "n1", PeerAddr: "127.0.0.1:1"}}, ClusterKey: key, Now: time.Now(), Paused: paused})
	if err != nil {
		t.Fatal(err)
	}
	c.Open(1, func(cfg *node.Config) {
		cfg.Cluster = "released"
		cfg.ClusterKey = key
		cfg.DataDir = restored
		for _, change := range changes {
			change(cfg)
		}
	})
	c.Admin = c.Socket(0)
	if paused {
		if _, err := c.Admin.ResumeTasks(t.Context(), api.Pause{Cluster: true}); err != nil {
			t.Fatalf("the restored cluster has no pause to end: %v", err)
		}
	}
	return c
}

// checkDurableWorkContinues finishes the stored work with the current SDK.
func checkDurableWorkContinues(c *realtime.SecureCluster) {
	t := c.T
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	page, err := c.Admin.Tasks(ctx, api.TaskFilter{FleetID: storedFleet, Limit: 100})
	must(err)
	ids := map[string]string{}
	for _, x := range page.Tasks {
		ids[x.IdempotencyKey] = x.TaskID
	}
	questions, err := c.Admin.Questions(ctx, api.QuestionFilter{FleetID: storedFleet})
	if err != nil || len(questions.Questions) != 1 || questions.Questions[0].Text != "Which view?" {
		t.Fatalf("open questions: %+v, %v", questions, err)
	}
	c.Eventually("the limit counts its tasks", func() error { // after a restore, the shards report them again
		limit, err := c.Admin.Limit(ctx, storedFleet, "rooms")
		if err == nil && (limit.Usage == nil || limit.Usage.Running != 1 || limit.Usage.Waiting != 1) {
			err = fmt.Errorf("usage: %+v", limit.Usage)
		}
		return err
	})

	app, err := durable.New(durable.Config{Client: c.Admin, Fleet: storedFleet})
	must(err)
	trip := declareTrips(app)
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			t.Error(err)
		}
	})
	must(trip.Handle(questions.Questions[0].TaskID).Answer(ctx, "view", "sea"))
	must(trip.Handle(ids["signal"]).Signal(ctx, "paid", "by card"))
	for key, want := range map[string]string{
		"child": "stored draft, stored hotel: sea, 12A", "sleep": "stored draft, , 12A", "signal": "stored draft, by card, 12A",
		"room-1": "clean", "room-2": "clean",
	} {
		if got, err := trip.Handle(ids[key]).Result(ctx); err != nil || got != want {
			t.Errorf("task %s returned %q, %v; want %q", key, got, err, want)
		}
	}
	file, err := trip.Handle(ids["child"]).File(ctx, "notes.txt")
	must(err)
	defer file.Close()
	if b, err := io.ReadAll(file); err != nil || string(b) != storedNotes {
		t.Errorf("the file has %d bytes, want %d: %v", len(b), len(storedNotes), err)
	}
	c.Eventually("the schedule fires", func() error {
		page, err := c.Admin.Tasks(ctx, api.TaskFilter{FleetID: storedFleet, Action: "tick", States: []string{"ready"}})
		if err == nil && len(page.Tasks) == 0 {
			err = errors.New("no task")
		}
		return err
	})
}

// declareTrips declares the handlers of the stored tasks. A stored step fails if it runs again.
func declareTrips(app *durable.App) *durable.Declared[string, string] {
	errRepeated := errors.New("a stored step ran again")
	stored := func(context.Context) (string, error) { return "", errRepeated }
	durable.Task(app, "clean:room", func(context.Context, any) (string, error) { return "clean", nil })
	hotel := durable.Task(app, "book:hotel", func(ctx context.Context, _ string) (string, error) {
		name, err := durable.Do(ctx, "search", stored)
		if err != nil {
			return "", err
		}
		view, err := durable.Ask[string](ctx, "view", "Which view?")
		return name + ": " + view, err
	})
	return durable.Task(app, "plan:trip", func(ctx context.Context, wait string) (string, error) {
		draft, err := durable.Do(ctx, "draft", stored)
		if err != nil {
			return "", err
		}
		_, err = durable.File(ctx, "notes.txt", func(context.Context, string, io.Writer) error { return errRepeated }, "")
		if err != nil {
			return "", err
		}
		var outcome string
		switch wait {
		case "child":
			outcome, err = durable.Call(ctx, "hotel", hotel, "Lisbon")
		case "sleep":
			err = durable.Sleep(ctx, "rest", 2*time.Minute)
		case "signal":
			outcome, err = durable.Signal[string](ctx, "paid")
		}
		if err != nil {
			return "", err
		}
		seat, err := durable.Signal[string](ctx, "ticket")
		return fmt.Sprintf("%s, %s, %s", draft, outcome, seat), err
	})
}
