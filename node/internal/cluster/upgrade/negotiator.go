package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Negotiator raises the ledger format of the shards that this node leads.
type Negotiator struct {
	router  *route.Router
	founded time.Time // when this process bootstrapped the cluster; zero if it did not
}

// New returns a Negotiator and registers its peer RPC handler.
func New(r *route.Router) *Negotiator {
	n := &Negotiator{router: r}
	route.Handle(r, route.MethodFormats, n.formatsHere)
	return n
}

// Upgrade timing.
const (
	formatPollMin = 10 * time.Millisecond // initial poll interval; doubles up to formatPollMax
	formatPollMax = 5 * time.Second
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
func (n *Negotiator) FormatSupport() FormatSupport {
	supported := uint8(ledger.FormatNow)
	if n.router.Cfg.Reads != nil {
		supported = n.router.Cfg.Reads()
	}
	return FormatSupport{Newest: min(supported, n.formatLimit()), Supported: supported}
}

func (n *Negotiator) formatLimit() uint8 { return cmp.Or(n.router.Cfg.HoldFormat, ledger.FormatNow) }

func (n *Negotiator) formatsHere(context.Context, formatRequest) (formatResponse, error) {
	a := formatResponse{FormatSupport: n.FormatSupport(), Led: map[uint32]uint8{}}
	for shard := range n.router.LedHere() {
		if shard != spec.ControlShard {
			a.Led[shard] = n.router.FormatOf(shard)
		}
	}
	return a, nil
}

// RaiseFormat upgrades a shard led by this node to the newest ledger format as soon as that is
// safe. It returns when the shard is upgraded, leadership changes or the node stops.
func (n *Negotiator) RaiseFormat(shard uint32) {
	logged := ""
	from, isUpgrade := n.router.FormatOf(shard), false
	logRaise := func() {
		to := n.router.FormatOf(shard)
		isNewCluster := !n.founded.IsZero() && from == ledger.Format1
		if isUpgrade && to > from && !isNewCluster {
			n.router.Cfg.Logger.Info("raised the ledger format; older builds can no longer open this data", "layer", "L5", "shard", shard, "from", from, "to", to)
		}
		from = to
	}
	defer logRaise()
	for pause := formatPollMin; n.router.FormatOf(shard) < ledger.FormatNow; pause = min(2*pause, formatPollMax) {
		logRaise()
		format, waits := n.commonFormat(shard)
		if format > n.router.FormatOf(shard) {
			control := n.router.FormatOf(spec.ControlShard)
			n.router.Propose(shard, []ledger.Command{&ledger.Format{Version: format}})
			// An upgrade raises the control shard last. A task shard that follows it has just been added.
			isUpgrade = isUpgrade || format > control
		} else if pause == formatPollMax && waits != logged && shard == spec.ControlShard {
			n.router.Cfg.Logger.Info("upgrade in progress; this release's new features are not available yet", "layer", "L5", "for", waits)
			logged = waits
		}
		again := time.NewTimer(pause)
		for waiting := true; waiting; {
			leader, changed := n.router.Leaders.Of(shard)
			if leader != n.router.ID.RaftID {
				again.Stop()
				return
			}
			select {
			case <-n.router.Ctx.Done():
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

func (n *Negotiator) pollFormats(ctx context.Context) formatPoll {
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
	add(n.router.ID.NodeID, own)
	for _, x := range n.router.Others() {
		a, err := route.CallPeer[formatRequest, formatResponse](ctx, n.router, x.RaftID, route.MethodFormats, formatRequest{})
		if err != nil {
			a = formatResponse{}
		}
		add(x.NodeID, a)
	}
	return p
}

// commonFormat returns the newest ledger format that a shard may use now. If that is older than this
// release's format, the result waits describes what holds up the upgrade.
func (n *Negotiator) commonFormat(shard uint32) (format uint8, waits string) {
	p := n.pollFormats(n.router.Ctx)
	format = p.Newest
	for _, adopted := range p.shards {
		format = max(format, min(adopted, p.Supported))
	}
	if format < p.Supported {
		waits = "`quorate cluster format --release`, because --hold-format is set"
	}
	for s := uint32(1); shard == spec.ControlShard && s < n.router.Shards(); s++ {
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
func (n *Negotiator) ReleaseFormat(ctx context.Context) (api.FormatStatus, error) {
	done := api.FormatStatus{Current: ledger.FormatNow, Newest: ledger.FormatNow}
	if err := n.router.AwaitControl(ctx); err != nil { // the member list must be current
		return api.FormatStatus{}, err
	}
	if n.router.FormatOf(spec.ControlShard) == ledger.FormatNow {
		return done, nil
	}
	if old := n.pollFormats(ctx).old; len(old) > 0 {
		return api.FormatStatus{}, problem.FormatUnsupported.Errorf("cannot adopt ledger format %d while these nodes are down or run an older release: %s",
			ledger.FormatNow, strings.Join(old, ", "))
	}
	for i := range n.router.Shards() {
		shard := (i + 1) % n.router.Shards() // the control shard comes last
		if _, err := n.router.Commit(ctx, shard, &ledger.Format{Version: ledger.FormatNow}, problem.RefusedChange); err != nil {
			return api.FormatStatus{}, err
		}
	}
	n.router.Cfg.Logger.Info("ledger format released", "layer", "L5", "format", ledger.FormatNow, "by", api.CallerOf(ctx).Name)
	n.router.Propagate(ctx) // every node's status shows the change
	return done, nil
}

// MarkBootstrapped records that this node has just bootstrapped the cluster. Readiness then waits for the
// newest format, for at most route.FormatWaitTimeout. Only a node that is down or runs an older release can
// delay the format that long.
func (n *Negotiator) MarkBootstrapped() { n.founded = time.Now() }

// Bootstrapping reports whether a newly bootstrapped cluster is still waiting for the newest format.
func (n *Negotiator) Bootstrapping() bool {
	return !n.founded.IsZero() && time.Since(n.founded) < n.router.PeerTimeout(route.FormatWaitTimeout) && n.router.FormatOf(spec.ControlShard) < n.formatLimit()
}
