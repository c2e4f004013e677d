package crew

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
)

func TestErrorsCountAsAnOutageForALimitedTime(t *testing.T) {
	const suspected = 75 * time.Second
	for _, c := range []struct {
		cause driver.Cause
		tasks int
		want  time.Duration
	}{
		{driver.OtherError, 1, 0},
		{driver.OtherError, 2, suspected},
		{driver.OtherError, 8, suspected},
		{driver.RequestFailed, 1, suspected},
		{driver.RequestFailed, outageTasks - 1, suspected},
		{driver.RequestFailed, outageTasks, defaultOutageTimeout},
		{driver.Unavailable, 1, defaultOutageTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &pool{changed: make(chan struct{})}
			a := new(account)
			failAll := func() (last errorAction) {
				for task := range c.tasks {
					last = p.failed(a, fmt.Sprint(task), driver.Outcome{Cause: c.cause})
				}
				return last
			}
			for round := range 2 { // tasks that have failed do not shorten the next outage
				start := time.Now()
				for time.Since(start) < defaultOutageTimeout && failAll() == waitForProvider {
					time.Sleep(time.Until(p.pauseForOutage(a, firstOutagePause, "down"))) // virtual time
				}
				if got := min(time.Since(start), defaultOutageTimeout); got != c.want {
					t.Errorf("cause %d in %d tasks, round %d: waited for %s, want %s", c.cause, c.tasks, round, got, c.want)
				}
				for task := range c.tasks {
					p.forgetErrors(a, fmt.Sprint(task))
				}
			}
		})
	}
}
