package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// An agent that misses more than three heartbeats keeps its task until the lease expires, and no
// longer.
func TestSilentHolder(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) { cfg.AgentInterval = 700 * time.Millisecond })
	c.register(c.nodes[1], "a", "x:y")
	c.submit(c.nodes[0], api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 4, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.05}})
	began := time.Now()
	first := c.lease(c.nodes[1], "a", 5)
	c.eventually("silent, and holding nothing", func() error {
		switch a, err := c.nodes[2].Agent(t.Context(), "a"); {
		case err != nil:
			return err
		case a.State != api.AgentUnresponsive:
			return fmt.Errorf("it is %s", a.State)
		case !strings.Contains(a.StateReason, "holds nothing"):
			t.Fatalf("lost: %s", a.StateReason)
		}
		return nil
	})
	if after := time.Since(began); after < 4*time.Second {
		t.Errorf("lost after %v, with a lease of 4 s", after)
	}
	c.eventually("given again", func() error {
		if x := c.task(c.nodes[0], first.TaskID); x.Attempts != 1 || x.LastError != "lease_expired" {
			return errors.New(x.State)
		}
		return nil
	})
}
