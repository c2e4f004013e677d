//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// A slow node handles a hello that its agent has given up, and fences the agent's session. The agent reconnects, but
// would take a second fencing for another process with its ID, and exit.
func TestLateHelloFencesOnlyOneSession(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for i, agent := range []string{"a", "b"} { // Raft IDs break ties, so try both orders
			slow, next := c.Nodes[i], c.Nodes[1-i]
			first := openSession(c, c.Nodes[2], agent, "")
			welcome, _ := first.Welcome()
			c.Advance(time.Second)
			c.CutOneWay(slow.Host, next.Host)
			late := openSession(c, slow, agent, "")
			awaitFenced(t, first)
			resumed := openSession(c, next, agent, welcome.Resume)
			c.Heal()
			c.Advance(3 * time.Second)
			select {
			case <-resumed.Over():
				t.Fatalf("the resumed session of %s has ended: %v", agent, resumed.Why())
			default:
				awaitFenced(t, late)
			}
		}
	})
}
