//go:build e2e

package crew

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

func TestTurnThatEditsBeforeItsLimitIsNotFree(t *testing.T) {
	f := newFixture(t)
	limited := func(line string) func(context.Context, driver.Turn) driver.Outcome {
		return func(_ context.Context, turn driver.Turn) driver.Outcome {
			f.sh(turn.Dir, line)
			return driver.Outcome{Status: driver.Limited, ResetsAt: time.Now().Add(time.Hour)}
		}
	}
	f.agent("idle", 1, limited("true"))
	f.agent("edits", 1, limited("touch half"))
	f.agent("last", 1, f.obey)
	f.Agents[0].Metered, f.Agents[1].Metered = false, false
	id := f.add("touch rest")
	f.run()
	if cost := f.expectItem(id, backlog.Merged, "").Cost; cost != (backlog.Cost{USD: 0.25, Unpriced: 1}) {
		t.Errorf("cost %+v", cost)
	}
}

func TestUnreadableCheckpointIsNotFree(t *testing.T) {
	var task api.Task
	task.Checkpoint = &api.Checkpoint{State: []byte(`{"cost":"text"}`)}
	if cost := settledCost(&task); cost.Unpriced != 1 {
		t.Errorf("cost %+v", cost)
	}
}

func TestRejectedLoginDisablesOnlyThatAgent(t *testing.T) {
	f := newFixture(t)
	rejected := f.agent("rejected", 1, func(context.Context, driver.Turn) driver.Outcome {
		return driver.Outcome{Status: driver.Unauthorized, Reason: "invalid key"}
	})
	id := f.add("touch file")
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "invalid key") {
		t.Fatalf("with no other agent: %v", err)
	}
	f.agent("other", 1, f.obey)
	f.run()
	if f.expectItem(id, backlog.Merged, ""); len(rejected.seen()) != 2 {
		t.Errorf("%d turns in two runs", len(rejected.seen()))
	}
}

func TestUntilEndsARunThatWouldKeepRunning(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, func(ctx context.Context, _ driver.Turn) driver.Outcome {
		<-ctx.Done()
		return driver.Outcome{}
	})
	f.KeepRunning, f.Until = true, time.Now().Add(3*time.Second)
	id := f.add("never finishes")
	f.run()
	if it := f.item(id); time.Now().Before(f.Until) || it.Status == backlog.Failed {
		t.Errorf("the run ended with %+v", it)
	}
}

func TestHangingTestsTimeOut(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.Test, f.TestTimeout = "sleep 3600", 100*time.Millisecond
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "--test-timeout") {
		t.Errorf("got %v", err)
	}
}
