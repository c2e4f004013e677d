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

// Nodes of two releases run side by side during an upgrade. A replica that does
// not know a command stops, so nobody proposes anything of a new ledger format
// before every member of the cluster can read it:
//
//  1. The leader of each task shard asks all members which format they read.
//     Once all read the newest, it proposes [ledger.Format] to its shard.
//  2. The control shard's leader does the same after every task shard has the
//     new format. So who sees it in the control shard, which every node has,
//     may use it everywhere: see upgraded.
//
// A node of build 5c1d095 does not know the question, which is its answer.

// Intervals of the upgrade.
const (
	formatFirst    = 10 * time.Millisecond // a leader asks again, ever more rarely
	formatSeldom   = 5 * time.Second
	formatPatience = 5 * time.Second // a request waits for an upgrade that is about to end, as in a new cluster
)

// formatQuestion asks a node what it reads, and what it leads.
type formatQuestion struct{}

type formatAnswer struct {
	Newest uint8            `json:"newest"`
	Led    map[uint32]uint8 `json:"led"` // formats of the task shards that the node leads
}

func (n *Router) formatsHere(context.Context, formatQuestion) (formatAnswer, error) {
	a := formatAnswer{Newest: ledger.FormatNow, Led: map[uint32]uint8{}}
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

// FormatOf is a shard's format by the replica here.
func (n *Router) FormatOf(shard uint32) (format uint8) {
	if shard == spec.ControlShard {
		n.Control.View(func(c *ledger.Control) { format = c.Format() })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *ledger.Tasks) { format = t.Format() })
	}
	return format
}

// RaiseFormat has a shard that this node leads decide by the newest format as
// soon as that may be. It ends when the shard does, or has another leader.
func (n *Router) RaiseFormat(shard uint32) {
	told := ""
	for pause := formatFirst; n.FormatOf(shard) < ledger.FormatNow; pause = min(2*pause, formatSeldom) {
		format, waits := n.commonFormat(shard)
		if format > n.FormatOf(shard) {
			n.Propose(shard, []ledger.Command{&ledger.Format{Version: format}})
		} else if pause == formatSeldom && waits != told && shard == spec.ControlShard {
			n.Cfg.Logger.Info("the upgrade is not finished: what is new in this release waits", "layer", "L5", "for", waits)
			told = waits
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

// commonFormat returns the newest format that a shard may use now. If that is not this
// release's format, waits names the obstacle.
func (n *Router) commonFormat(shard uint32) (format uint8, waits string) {
	var old []string
	own, _ := n.formatsHere(n.Ctx, formatQuestion{})
	have := own.Led
	if format = own.Newest; format < ledger.FormatNow {
		old = append(old, n.ID.NodeID)
	}
	for _, x := range n.Others() {
		a, err := CallPeer[formatQuestion, formatAnswer](n.Ctx, n, x.RaftID, MethodFormats, formatQuestion{})
		if err != nil {
			a = formatAnswer{}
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

// Founded has the node be ready only when the cluster that it founds has the newest format.
// Only a node that is down or of an older release keeps a new cluster from it: then
// formatPatience ends the wait.
func (n *Router) Founded() { n.founded = time.Now() }

// Founding says that a cluster founded just now still decides by an older format.
func (n *Router) Founding() bool {
	return !n.founded.IsZero() && time.Since(n.founded) < formatPatience && n.FormatOf(spec.ControlShard) < ledger.FormatNow
}

// Upgraded refuses what came with ledger format 2 until every shard has it; what
// says what was asked for.
func (n *Router) Upgraded(ctx context.Context, what string) error {
	return n.RequireFormat(ctx, ledger.Format2, what)
}

// RequireFormat returns upgrade_not_finished, naming the feature, until every shard has the format.
func (n *Router) RequireFormat(ctx context.Context, format uint8, feature string) error {
	patience := time.NewTimer(formatPatience)
	defer patience.Stop()
	for {
		raised := n.Control.raised.Next()
		if n.FormatOf(spec.ControlShard) >= format {
			return nil
		}
		select {
		case <-raised:
			continue
		case <-ctx.Done():
		case <-patience.C:
		}
		return problem.UpgradeNotFinished(feature)
	}
}

// AddCheck enters a line of the doctor's.
type AddCheck func(layer int, name, status, hint, format string, args ...any)
