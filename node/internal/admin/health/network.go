package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// minElectionTrips is the number of round trips that should fit in an election timeout. An election takes two.
const minElectionTrips = 4

// checkNetwork checks that the connected peers have this node's network settings, and that those suit the links.
func (n *Health) checkNetwork(add route.AddCheck) {
	own := n.Cfg.Timing.WithDefaults()
	var differ []string
	for _, p := range n.Peers.Peers() {
		if p.Up && p.Timing != own {
			differ = append(differ, fmt.Sprintf("%s uses %v", p.NodeID, p.Timing))
		}
	}
	switch rtt := n.Peers.LongestRoundTrip(); {
	case len(differ) > 0:
		add(2, "network", "warn", "restart the nodes one at a time with the same --network-profile, --heartbeat-interval and --election-timeout; until then the shortest heartbeat interval applies",
			"network settings differ: %s uses %v, but %s", n.ID.NodeID, own, strings.Join(differ, ", "))
	case rtt > own.Election/minElectionTrips:
		add(2, "network", "warn", "use --network-profile wan, or raise --election-timeout, on every node",
			"a round trip of %v is too long for profile %v", rtt.Round(time.Millisecond), own)
	default:
		add(2, "network", "ok", "", "profile %v; longest round trip %v", own, rtt.Round(100*time.Microsecond))
	}
}
