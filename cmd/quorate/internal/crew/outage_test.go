//go:build e2e

package crew

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api/backlog"
)

var overloaded = driver.Outcome{NoResponse: true, Reason: "API Error: 529 Overloaded"}

// afterOutage returns an agent's behaviour that gets no response in its first n turns.
func afterOutage(n int32, do func(context.Context, driver.Turn) driver.Outcome) func(context.Context, driver.Turn) driver.Outcome {
	var turns atomic.Int32
	return func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if turns.Add(1) <= n {
			return overloaded
		}
		return do(ctx, turn)
	}
}

func TestOutageUsesNoAttemptAndNoBudget(t *testing.T) {
	f := newFixture(t)
	f.outagePause = time.Millisecond
	f.TaskBudget = 1
	f.agent("author", 1, afterOutage(maxRepairs+1, f.obey))
	f.agent("reviewer", 0, afterOutage(maxReviews, func(context.Context, driver.Turn) driver.Outcome {
		return finish("VERDICT: approve", 0)
	}))
	f.Agents[0].Metered = false
	f.Reviewers = []string{"reviewer"}
	id := f.add("touch file")
	f.run()
	if cost := f.expectItem(id, backlog.Merged, "").Cost; cost != (backlog.Cost{USD: 0.25}) {
		t.Errorf("the task cost %v, want only the $0.25 of its last turn", cost)
	}
}

func TestOutageShowsTheAgentsError(t *testing.T) {
	for _, role := range []string{"author", "reviewer"} {
		t.Run(role, func(t *testing.T) {
			f := newFixture(t)
			f.outagePause = maxOutagePause
			if role == "reviewer" {
				f.agent("author", 1, f.obey)
				f.Reviewers = []string{role}
			}
			f.agent(role, 1, afterOutage(1, f.obey))
			id := f.add("touch file")
			f.start(f.Config)
			var it backlog.Item
			for it.Status != backlog.Waiting { // a lease request that was already open may take the task once more
				f.await(id, backlog.Waiting)
				it = f.item(id)
			}
			if want := role + " got no response from its model: " + overloaded.Reason; it.Detail != want {
				t.Errorf("the task waits with %q, want %q", it.Detail, want)
			}
		})
	}
}

func TestOutageOfSomeTasksDoesNotBlockTheOthers(t *testing.T) {
	f := newFixture(t)
	f.outagePause = 200 * time.Millisecond
	f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if strings.HasPrefix(turn.Prompt, "refused") {
			return overloaded
		}
		return f.obey(ctx, turn)
	})
	f.add("refused once")
	f.add("refused too")
	id := f.add("touch file")
	f.start(f.Config)
	f.await(id, backlog.Merged)
}

func TestLongOutageNeedsAPersonAndKeepsTheFeedback(t *testing.T) {
	f := newFixture(t)
	f.outagePause = time.Millisecond
	f.outageTimeout = time.Nanosecond
	a := f.agent("a", 1, f.obey)
	id := f.add("touch price; echo 'Which currency?'")
	f.run()
	f.reply(id, "Use euros")
	a.do = afterOutage(minOutageTurns, func(_ context.Context, turn driver.Turn) driver.Outcome {
		if turn.Conversation != "" || !strings.Contains(turn.Prompt, "Use euros") {
			t.Errorf("got the conversation %q and the prompt %q, want a new conversation with the first reply", turn.Conversation, turn.Prompt)
		}
		return finish("Done.", 0)
	})
	f.run()
	f.expectItem(id, backlog.NeedsYou, overloaded.Reason)
	f.reply(id, "Try again")
	f.run()
	f.expectItem(id, backlog.Merged, "")
}

func TestOutagePauseIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool{changed: make(chan struct{})}
		a := new(account)
		for i := range 8 {
			want := min(firstOutagePause<<i, maxOutagePause)
			p.pauseForOutage(a, firstOutagePause, "down") // two slots report it
			if got := time.Until(p.pauseForOutage(a, firstOutagePause, "down")); got != want {
				t.Errorf("pause %d lasts %s, want %s", i, got, want)
			}
			time.Sleep(want) // virtual time
		}
		p.pause(a, time.Time{})
		if got := p.pauseOf(a).outage; got != "" {
			t.Errorf("a later usage limit has the reason %q, want none", got)
		}
	})
}
