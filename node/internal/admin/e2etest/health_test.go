//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// When free disk space falls below the reserve, new tasks are rejected but existing ones can
// finish.
func TestDiskFull(t *testing.T) {
	c := realtime.Start(t, 1, nil)
	n := c.Nodes[0]
	c.Register(n, "a", "do:it")
	done, gone := c.Submit(n, api.TaskSpec{Action: "do", Target: "it"}), c.Submit(n, api.TaskSpec{Action: "not", Target: "it"})
	c.Close()
	c.Open(1, func(cfg *node.Config) { cfg.DiskReserveBytes = 1 << 60 })
	n = c.Nodes[0]
	var refused *api.Error
	c.Eventually("a refusal", func() error {
		vs, err := n.Submit(t.Context(), []api.TaskSpec{{Action: "new", Target: "work"}}, "test")
		if err != nil || vs[0].Error == nil {
			return fmt.Errorf("%+v, %v", vs, err)
		}
		refused = vs[0].Error
		return nil
	})
	if refused.Code != "disk_full" || refused.Layer != 5 || refused.Status != 507 || refused.Retry != api.RetryLater {
		t.Errorf("refused with %+v", refused)
	}
	l := c.Lease(n, "a", 10)
	if v := c.Settle(n, "a", l, "complete"); l.TaskID != done || v.Error != nil {
		t.Errorf("complete %s: %+v", l.TaskID, v)
	}
	if _, err := n.Cancel(t.Context(), gone, "test", "no room"); err != nil {
		t.Errorf("cancel: %v", err)
	}
	d, err := n.Doctor(t.Context())
	if err != nil || d.Healthy {
		t.Errorf("doctor: %+v, %v", d, err)
	}
	w := httptest.NewRecorder()
	n.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if !strings.Contains(w.Body.String(), "quorate_l5_disk_low 1") {
		t.Error("quorate_l5_disk_low is not 1")
	}
	c.Close()
	c.Open(1, nil)
	c.Submit(c.Nodes[0], api.TaskSpec{Action: "new", Target: "work"})
}

// The status of a shard without a leader or a local replica has empty lists, not null.
func TestStatusOfUnknownShard(t *testing.T) {
	t.Parallel()
	b, err := json.Marshal(realtime.CoreOf(realtime.Start(t, 1, nil).Nodes[0]).Health.ShardStatus(40))
	if err != nil || !strings.Contains(string(b), `"voters":[]`) || !strings.Contains(string(b), `"placed":[]`) {
		t.Errorf("%s, %v", b, err)
	}
}
