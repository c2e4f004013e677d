package crew

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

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
		{driver.RequestFailed, outageTasks, 155 * time.Second},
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

func TestServerErrorsThatSpareOtherTasksAreNoCertainOutage(t *testing.T) {
	// Each letter is a task's turn. Upper case is a server error, and lower case a finished turn.
	for turns, want := range map[string]driver.Cause{
		"AAA":   driver.Unavailable,
		"bAA":   driver.Unavailable,
		"AbA":   driver.RequestFailed,
		"ABcAB": driver.RequestFailed,
		"AbCA":  driver.Unavailable,
		"ABcbA": driver.Unavailable,
	} {
		var evidence outageEvidence
		var got driver.Cause
		for i, task := range turns {
			out := driver.Outcome{Status: driver.Finished}
			if unicode.IsUpper(task) {
				out = driver.Outcome{Cause: driver.Unavailable}
			}
			got = evidence.add(string(unicode.ToLower(task)), out, time.Unix(int64(i), 0), time.Unix(int64(i), 1))
		}
		if got != want {
			t.Errorf("turns %s: the last cause is %d, want %d", turns, got, want)
		}
	}
}
