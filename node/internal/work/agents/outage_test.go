package agents

import (
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cache"
)

func TestOutageWaitOutlastsAClearedError(t *testing.T) {
	var o outages
	began := time.Unix(1e9, 0)
	for waited := time.Duration(0); waited <= maxOutageWait; waited += time.Minute {
		want := waited == maxOutageWait
		if got := o.extend(&api.Task{TaskID: "a"}, began.Add(waited)).expired; got != want {
			t.Errorf("after %v: got expired %v, want %v", waited, got, want)
		}
	}
}

func TestOutageWaitBeginsAgain(t *testing.T) {
	old := outageWait{since: time.Unix(1e9, 0), steps: 2, expired: true}
	for name, x := range map[string]struct {
		steps, attempts int
		expired         bool
	}{"no progress": {2, 2, true}, "a new step": {3, 2, false}, "a manual retry": {2, 1, false}} {
		task := api.Task{Attempts: x.attempts, LeaseExpires: new(time.Time), LastError: "529" + old.note("models.test:443")}
		task.StepCount = x.steps
		if got := new(outages).extend(&task, old.since.Add(time.Hour)).expired; got != x.expired {
			t.Errorf("%s: got expired %v, want %v", name, got, x.expired)
		}
	}
}

func TestRecentRejectionsSurviveAFullCache(t *testing.T) {
	var r rejections
	for i := range 3 * cache.MaxEntries {
		r.add(&Rejection{TaskID: strconv.Itoa(i), Agents: func(string) bool { return true }})
		if got := r.of("a", strconv.Itoa(max(i-cache.MaxEntries, 0)), 0); len(got) != 1 {
			t.Fatalf("after %d calls: got %d rejections, want 1", i, len(got))
		}
	}
}
