package health

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// formatStatus derives the state of an upgrade from the stats of the nodes that responded.
func (n *Health) formatStatus(all map[uint64]stats) *api.FormatStatus {
	f := &api.FormatStatus{Current: int(n.FormatOf(spec.ControlShard)), Newest: ledger.FormatNow}
	if f.Current == f.Newest {
		return f
	}
	add := func(raftID uint64, nodeID string) {
		s := all[raftID].Formats
		if s.Supported < ledger.FormatNow {
			f.WaitingFor = append(f.WaitingFor, nodeID)
		} else if s.Newest < s.Supported {
			f.HeldBy = append(f.HeldBy, nodeID)
		}
	}
	add(n.ID.RaftID, n.ID.NodeID)
	for _, x := range n.Others() {
		add(x.RaftID, x.NodeID)
	}
	slices.Sort(f.WaitingFor)
	slices.Sort(f.HeldBy)
	return f
}

// checkFormat reports the ledger format, and warns about an unfinished upgrade.
func checkFormat(f *api.FormatStatus, add route.AddCheck) {
	switch {
	case len(f.WaitingFor) > 0:
		add(route.LayerCoordination, "format", route.CheckWarn, "upgrade or start those nodes, and remove any that are permanently down", "%s", f.Describe())
	case len(f.HeldBy) > 0:
		add(route.LayerCoordination, "format", route.CheckWarn, "run quorate cluster format --release to finish the upgrade; until then, you can return to the previous release", "%s", f.Describe())
	default:
		add(route.LayerCoordination, "format", route.CheckOK, "", "%s", f.Describe())
	}
}
