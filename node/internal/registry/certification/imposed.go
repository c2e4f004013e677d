package certification

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
)

// changeDemands is like SetDemands, but keeps a fleet's admin from weakening the cluster's requirements.
func (n *Certificates) changeDemands(ctx context.Context, in api.FleetCertification, remove bool) (api.FleetCertification, error) {
	if in.OnlyAgent != "" { // a temporary fleet for an agent test
		return n.SetDemands(ctx, in, remove)
	}
	every, err := n.Demands(ctx, ledger.EveryFleet)
	if err != nil {
		return in, err
	}
	meets := func(d api.TierDemand) bool {
		return slices.ContainsFunc(in.Demands, func(x api.TierDemand) bool {
			return x.Capability == d.Capability && x.Tier == d.Tier && (d.EvalSet == "" || x.EvalSet == d.EvalSet && cmp.Or(x.MinScore, api.DefaultMinScore) >= d.MinScore)
		})
	}
	c := fleet.Change{Fleet: in.FleetID, Setting: "certification", Remove: remove,
		MeetsDefault: !slices.ContainsFunc(every.Demands, func(d api.TierDemand) bool { return !meets(d) })}
	err = n.fleets.Change(ctx, c, func() (err error) {
		in, err = n.SetDemands(ctx, in, remove)
		return err
	})
	return in, err
}
