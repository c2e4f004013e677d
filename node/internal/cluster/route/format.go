package route

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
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
//
// A node with Settings.HoldFormat vetoes any format above its hold that no shard has adopted yet. ReleaseFormat
// overrides the veto by proposing the format itself. It needs no state of its own: once one shard has the format,
// there is no way back, so the other shards follow even if the release was interrupted.

// Upgrade timing.
const (
	formatPollMin     = 10 * time.Millisecond // initial poll interval; doubles up to formatPollMax
	formatPollMax     = 5 * time.Second
	formatWaitTimeout = 5 * time.Second // how long a request waits for an upgrade to finish, as in a new cluster
)

// formatRequest requests the newest format a node supports and the formats of the shards it leads.
type formatRequest struct{}

// FormatSupport states which ledger formats a node can use.
type FormatSupport struct {
	Newest    uint8 `json:"newest"`              // the newest that it agrees to, given its hold
	Supported uint8 `json:"supported,omitempty"` // the newest that it can read; 0 in releases without holds
}

type formatResponse struct {
	FormatSupport
	Led map[uint32]uint8 `json:"led"` // formats of the task shards that the node leads
}

// FormatSupport returns the ledger formats that this node can use.
func (n *Router) FormatSupport() FormatSupport {
	supported := uint8(ledger.FormatNow)
	if n.Cfg.Reads != nil {
		supported = n.Cfg.Reads()
	}
	return FormatSupport{Newest: min(supported, n.formatLimit()), Supported: supported}
}

func (n *Router) formatLimit() uint8 { return cmp.Or(n.Cfg.HoldFormat, ledger.FormatNow) }

func (n *Router) formatsHere(context.Context, formatRequest) (formatResponse, error) {
	a := formatResponse{FormatSupport: n.FormatSupport(), Led: map[uint32]uint8{}}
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
		n.Control.View(func(c *control.Control) { format = c.Format() })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) { format = t.Format() })
	}
	return format
}

// RaiseFormat upgrades a shard led by this node to the newest ledger format as soon as that is
// safe. It returns when the shard is upgraded, leadership changes or the node stops.
func (n *Router) RaiseFormat(shard uint32) {
	logged := ""
	from, proposed := n.FormatOf(shard), false
	logRaise := func() {
		to := n.FormatOf(shard)
		isNewCluster := !n.founded.IsZero() && from == ledger.Format1
		if proposed && to > from && !isNewCluster {
			n.Cfg.Logger.Info("raised the ledger format; older builds can no longer open this data", "layer", "L5", "shard", shard, "from", from, "to", to)
		}
		from = to
	}
	defer logRaise()
	for pause := formatPollMin; n.FormatOf(shard) < ledger.FormatNow; pause = min(2*pause, formatPollMax) {
		logRaise()
		format, waits := n.commonFormat(shard)
		if format > n.FormatOf(shard) {
			n.Propose(shard, []ledger.Command{&ledger.Format{Version: format}})
			proposed = true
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

// formatPoll combines the responses of all members.
type formatPoll struct {
	FormatSupport                  // the minimum over all members
	shards        map[uint32]uint8 // formats of the task shards that have a leader
	old           []string         // nodes that are down or do not support the newest format
}

func (n *Router) pollFormats(ctx context.Context) formatPoll {
	p := formatPoll{FormatSupport: n.FormatSupport(), shards: map[uint32]uint8{}}
	add := func(nodeID string, a formatResponse) {
		supported := max(a.Supported, a.Newest)
		p.Newest = min(p.Newest, a.Newest)
		p.Supported = min(p.Supported, supported)
		if supported < ledger.FormatNow {
			p.old = append(p.old, nodeID)
		}
		for s, format := range a.Led {
			p.shards[s] = max(p.shards[s], format)
		}
	}
	own, _ := n.formatsHere(ctx, formatRequest{})
	add(n.ID.NodeID, own)
	for _, x := range n.Others() {
		a, err := CallPeer[formatRequest, formatResponse](ctx, n, x.RaftID, MethodFormats, formatRequest{})
		if err != nil {
			a = formatResponse{}
		}
		add(x.NodeID, a)
	}
	return p
}

// commonFormat returns the newest ledger format that a shard may use now. If that is older than this
// release's format, the result waits describes what holds up the upgrade.
func (n *Router) commonFormat(shard uint32) (format uint8, waits string) {
	p := n.pollFormats(n.Ctx)
	format = p.Newest
	for _, adopted := range p.shards {
		format = max(format, min(adopted, p.Supported))
	}
	if format < p.Supported {
		waits = "`quorate cluster format --release`, because --hold-format is set"
	}
	for s := uint32(1); shard == spec.ControlShard && s < n.Shards(); s++ {
		if p.shards[s] < format {
			format, waits = p.shards[s], fmt.Sprintf("shard %d, whose leader has not raised its format", s)
		}
	}
	if len(p.old) > 0 {
		waits = "nodes that are down or run an older release: " + strings.Join(p.old, ", ")
	}
	return format, waits
}

// ReleaseFormat raises every shard to the newest ledger format despite any hold. It changes nothing unless
// every member supports that format.
func (n *Router) ReleaseFormat(ctx context.Context) (api.FormatStatus, error) {
	done := api.FormatStatus{Current: ledger.FormatNow, Newest: ledger.FormatNow}
	if err := n.AwaitControl(ctx); err != nil { // the member list must be current
		return api.FormatStatus{}, err
	}
	if n.FormatOf(spec.ControlShard) == ledger.FormatNow {
		return done, nil
	}
	if old := n.pollFormats(ctx).old; len(old) > 0 {
		return api.FormatStatus{}, problem.FormatUnsupported.Errorf("cannot adopt ledger format %d while these nodes are down or run an older release: %s",
			ledger.FormatNow, strings.Join(old, ", "))
	}
	for i := range n.Shards() {
		shard := (i + 1) % n.Shards() // the control shard comes last
		if _, err := n.Commit(ctx, shard, &ledger.Format{Version: ledger.FormatNow}, problem.RefusedChange); err != nil {
			return api.FormatStatus{}, err
		}
	}
	n.Cfg.Logger.Info("ledger format released", "layer", "L5", "format", ledger.FormatNow, "by", api.CallerOf(ctx).Name)
	n.Propagate(ctx) // every node's status shows the change
	return done, nil
}

// MarkBootstrapped records that this node has just bootstrapped the cluster. Readiness then waits for the
// newest format, for at most formatWaitTimeout. Only a node that is down or runs an older release can
// delay the format that long.
func (n *Router) MarkBootstrapped() { n.founded = time.Now() }

// Bootstrapping reports whether a newly bootstrapped cluster is still waiting for the newest format.
func (n *Router) Bootstrapping() bool {
	return !n.founded.IsZero() && time.Since(n.founded) < n.PeerTimeout(formatWaitTimeout) && n.FormatOf(spec.ControlShard) < n.formatLimit()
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
