package node

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/timing"
	"github.com/quorate/quorate/raftstore"
)

// Values of Config.NetworkProfile.
const (
	NetworkLAN = timing.LAN
	NetworkWAN = timing.WAN
)

// timing returns the network settings, from which all timeouts between nodes derive.
func (c *Config) timing() timing.Timing {
	return timing.Timing{Profile: c.NetworkProfile, Heartbeat: c.HeartbeatInterval, Election: c.ElectionTimeout}.WithDefaults()
}

// storeTiming applies the network settings to the raft store's configuration.
func (c *Config) storeTiming(s *raftstore.Config, peers *peer.Transport) {
	t := c.timing()
	s.TickInterval = cmp.Or(c.hooks.Tick, timing.Tick)
	s.HeartbeatTicks, s.ElectionTicks = int(t.Heartbeat/timing.Tick), max(c.hooks.ElectionTicks, int(t.Election/timing.Tick))
	s.PeerHeartbeat = peers.ShortestHeartbeat
}

func (c *Config) gossipProfile() gossip.Profile {
	if c.timing().Distant() {
		return gossip.WAN
	}
	return gossip.Auto
}

// longestOperation returns how long a request can take at present, or 0 if that is no longer than on a LAN.
func (n *Node) longestOperation() time.Duration {
	if c := n.core.Load(); c != nil {
		return c.LongestOperation()
	}
	return 0
}
