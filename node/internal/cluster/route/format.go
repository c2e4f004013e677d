package route

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// During a rolling upgrade, nodes of two releases run side by side. A replica stops on an unknown
// command, so a new ledger format is not used until every member can read it:
//
//  1. Each task shard's leader asks all members which format they support. Once all support the
//   newest, it proposes [ledger.Format] to its shard.
//  2. The control shard's leader does the same after every task shard has the new format. Every
//   node has the control shard, so a node that sees the format there may use it on any shard. See
//   Upgraded.
//
// A node that does not implement the RPC is treated as running an older release.

// Upgrade timing.
const (
	formatPollMin     = 10 * time.Millisecond // initial poll interval; doubles up to formatPollMax
	formatPollMax     = 5 * time.Second
	formatWaitTimeout = 5 * time.Second // how long a request waits for an upgrade to finish, as in a new cluster
)

// formatRequest requests the newest format a node supports and the formats of the shards it leads.
type formatRequest struct{}

type formatResponse struct {
	Newest uint8            `json:"newest"`
	Led    map[uint32]uint8 `json:"led"` // formats of the task shards that the node leads
}

func (n *Router) formatsHere(context.Context, formatRequest) (formatResponse, error) {
	a := formatResponse{Newest: ledger.FormatNow, Led: map[uint32]uint8{}}
	if n.Cfg.Reads != nil {
		a.Newest = n.Cfg.Reads()
	}
	for shard := range n.LedHere() {
		if shard != spec.ControlShard {
			a.Led[shard] = n.FormatOf(shard)
		}
	}
	return a, nil
}

// FormatOf returns a shard's ledger format according to the local replica.
func (n *Router) FormatOf(shard uint32) (format uint8) {
	if shard == spec.ControlShard {
		n.Control.View(func(c *ledger.Control) { format = c.Format() })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *ledger.Tasks) { format = t.Format() })
	}
	return format
}

// RaiseFormat upgrades a shard led by this node to the newest ledger format as soon as that is
// safe. It returns when the shard is upgraded, leadership changes or the node stops.
func (n *Router) RaiseFormat(shard uint32) {
	logged := ""
	for pause := formatPollMin; n.FormatOf(shard) < ledger.FormatNow; pause = min(2*pause, formatPollMax) {
		format, waits := n.commonFormat(shard)
		if format > n.FormatOf(shard) {
			n.Propose(shard, []ledger.Command{&ledger.Format{Version: format}})
		} else if pause == formatPollMax && waits != logged && shard == spec.ControlShard {
			n.Cfg.Logger.Info("upgrade in progress; this release's new features are not available yet", "layer", "L5", "for", waits)
			logged = waits
		}
		again := time.NewTimer(pause)
		for waiting := true; waiting; {
			leader, changed := n.Leaders.Of(shard)
			if leader != n.ID.RaftID {
				again.Stop()
				return
			}
			select {
			case <-n.Ctx.Done():
				again.Stop()
				return
			case <-changed:
			case <-again.C:
				waiting = false
			}
		}
	}
}

// commonFormat returns the newest ledger format that a shard may use now. If that is older than this
// release's format, the result waits describes the nodes or shard that hold up the upgrade.
func (n *Router) commonFormat(shard uint32) (format uint8, waits string) {
	var old []string
	own, _ := n.formatsHere(n.Ctx, formatRequest{})
	have := own.Led
	if format = own.Newest; format < ledger.FormatNow {
		old = append(old, n.ID.NodeID)
	}
	for _, x := range n.Others() {
		a, err := CallPeer[formatRequest, formatResponse](n.Ctx, n, x.RaftID, MethodFormats, formatRequest{})
		if err != nil {
			a = formatResponse{}
		}
		if format = min(format, a.Newest); a.Newest < ledger.FormatNow {
			old = append(old, x.NodeID)
		}
		for s, led := range a.Led {
			have[s] = max(have[s], led)
		}
	}
	for s := uint32(1); shard == spec.ControlShard && s < n.Shards; s++ {
		if have[s] < format {
			format, waits = have[s], fmt.Sprintf("shard %d, whose leader has not raised its format", s)
		}
	}
	if len(old) > 0 {
		waits = "nodes that are down or run an older release: " + strings.Join(old, ", ")
	}
	return format, waits
}

// MarkBootstrapped records that this node has just bootstrapped the cluster. Readiness then waits for the
// newest format, for at most formatWaitTimeout. Only a node that is down or runs an older release can
// delay the format that long.
func (n *Router) MarkBootstrapped() { n.founded = time.Now() }

// Bootstrapping reports whether a newly bootstrapped cluster is still waiting for the newest format.
func (n *Router) Bootstrapping() bool {
	return !n.founded.IsZero() && time.Since(n.founded) < n.PeerTimeout(formatWaitTimeout) && n.FormatOf(spec.ControlShard) < ledger.FormatNow
}

// Upgraded calls RequireFormat for ledger format 2. The last argument names the requested feature.
func (n *Router) Upgraded(ctx context.Context, what string) error {
	return n.RequireFormat(ctx, ledger.Format2, what)
}

// RequireFormat returns the error upgrade_not_finished for the feature until every shard has the given format.
func (n *Router) RequireFormat(ctx context.Context, format uint8, feature string) error {
	timeout := time.NewTimer(n.PeerTimeout(formatWaitTimeout))
	defer timeout.Stop()
	for {
		raised := n.Control.raised.Next()
		if n.FormatOf(spec.ControlShard) >= format {
			return nil
		}
		select {
		case <-raised:
			continue
		case <-ctx.Done():
		case <-timeout.C:
		}
		return problem.UpgradeNotFinished(feature)
	}
}

// AddCheck adds a check result to the doctor report.
type AddCheck func(layer int, name, status, hint, format string, args ...any)
