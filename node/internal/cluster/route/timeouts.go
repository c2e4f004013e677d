package route

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/peer"
)

// CallTimeout limits one operation on a LAN, including retries. Tests raise it on busy machines.
var CallTimeout = 10 * time.Second

// Timeouts on a LAN, for [Router.WithPeerTimeout].
const (
	AttemptTimeout = 3 * time.Second // of a single RPC
	StatsTimeout   = time.Second     // how long a slow peer can delay a status request
)

// exchangeTrips is the number of round trips that an exchange with a peer may need: for a request, a read
// barrier and the retransmission of a lost packet.
const exchangeTrips = 4

// OperationTimeout returns CallTimeout for this node's network.
func (n *Router) OperationTimeout() time.Duration { return n.Cfg.Timing.Failover(CallTimeout) }

// WithCallTimeout limits ctx to one operation. A saturated link extends the limit.
func (n *Router) WithCallTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return n.Peers.WithTimeout(ctx, n.OperationTimeout())
}

// PeerTimeout scales a LAN timeout for an exchange with peers, by the network settings and the measured round trip.
func (n *Router) PeerTimeout(lan time.Duration) time.Duration {
	limit := n.Cfg.Timing.RoundTrip(lan)
	if n.Peers != nil {
		limit += exchangeTrips * n.Peers.LongestRoundTrip().Truncate(10*time.Millisecond)
	}
	return limit
}

// WithPeerTimeout limits ctx to [Router.PeerTimeout]. A saturated link extends the limit.
func (n *Router) WithPeerTimeout(ctx context.Context, lan time.Duration) (context.Context, context.CancelFunc) {
	return n.Peers.WithTimeout(ctx, n.PeerTimeout(lan))
}

// LongestOperation returns how long an operation can take at present, or 0 if that is no longer than on a LAN.
func (n *Router) LongestOperation() time.Duration {
	switch limit := n.OperationTimeout(); {
	case n.Peers.Saturated(limit):
		return limit + peer.MaxTransferWait
	case limit > CallTimeout:
		return limit
	}
	return 0
}

// await waits until the channel done is closed. It returns false if ctx ends first, or if the channel expired,
// which measures OperationTimeout, is closed and no saturated link extends that timeout.
func (n *Router) await(ctx context.Context, expired, done <-chan struct{}) bool {
	for began := time.Now(); ; {
		select {
		case <-done:
			return true
		case <-ctx.Done():
			return false
		case <-expired:
		}
		left := n.Peers.Extension(began, n.OperationTimeout())
		if left == 0 {
			return false
		}
		expired = peer.After(left)
	}
}
