package link

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestBudgetFollowsLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b budget
		for _, step := range []struct {
			name string
			size int
			took time.Duration
			want int
		}{
			{"small message", 100, time.Minute, firstBudget},
			{"fast line", firstBudget, 0, 2 * firstBudget},
			{"upper limit", 1 << 20, 0, api.LinkBatchBytes},
			{"slow line", 200_000, 10 * time.Second, 20_000},
			{"lower limit", 20_000, time.Minute, minBudget},
		} {
			b.learn(step.size, step.took)
			if got := b.size(); got != step.want {
				t.Fatalf("%s: the budget is %d, want %d", step.name, got, step.want)
			}
		}
		time.Sleep(budgetLifetime + time.Second) // virtual time
		if got := b.size(); got != firstBudget {
			t.Fatalf("idle line: the budget is %d, want %d", got, firstBudget)
		}
	})
}
