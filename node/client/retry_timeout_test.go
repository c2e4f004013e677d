package client

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A node without a quorum waits for a leader until the caller's timeout. The caller then gives up
// without retrying.
func TestTimeoutIsHonoured(t *testing.T) { inVirtualTime(t, testTimeoutIsHonoured) }

func testTimeoutIsHonoured(t *testing.T, host virtualHost) {
	url, asked := host.node(func(_ int, w http.ResponseWriter, r *http.Request) {
		wait := 2 * time.Minute
		if n, ok := strings.CutPrefix(r.Header.Get("Prefer"), "wait="); ok {
			wait, _ = time.ParseDuration(n + "s")
		}
		select {
		case <-time.After(wait): // as a node does
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(503)
		_, _ = w.Write([]byte(`{"status":503,"layer":5,"code":"no_leader","retry":"later"}`))
	})
	c := host.dial(500*time.Millisecond, url)
	for what, ask := range map[string]func() error{
		"a list":       func() error { _, err := c.Tasks(t.Context(), api.TaskFilter{}); return err },
		"a submit":     func() error { _, err := c.Submit(t.Context(), api.TaskSpec{Action: "vet", Target: "go"}); return err },
		"a long poll":  func() error { _, err := c.Task(t.Context(), "t1", time.Second); return err },
		"a task's end": func() error { _, err := c.Wait(t.Context(), "t1"); return err },
	} {
		asked.Store(0)
		began := time.Now()
		err := ask()
		if e, ok := err.(*api.Error); !ok || e.Code != "no_leader" || asked.Load() != 1 || time.Since(began) > time.Minute {
			t.Errorf("%s: after %v and %d calls: %v", what, time.Since(began), asked.Load(), err)
		}
	}
}
