package rules

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

func (n *Rules) flaggedHere(context.Context, struct{}) ([]string, error) {
	return n.eligibility.Flagged(), nil
}

// Check adds to the doctor report whether the reachable nodes have the same --auto-approve patterns,
// the packs that cannot be evaluated, and the mandatory regulations without a pack.
func (n *Rules) Check(ctx context.Context, add route.AddCheck) {
	for _, f := range n.Fleets.All() {
		if _, e := n.PacksOf(f.FleetID); e != nil {
			add.About(route.Subject{Fleet: f.FleetID, Object: f.FleetID})(route.LayerGovernance, "rule packs of fleet", route.CheckFail, e.Hint, "%s", e.Detail)
		}
	}
	n.checkMandates(add)
	n.checkNonTools(ctx, add)
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	mine := n.eligibility.Flagged()
	others := n.Others()
	differs := make([]string, len(others))
	var calls contain.Group
	for i, x := range others {
		if !n.Peers.Up(x.RaftID) {
			continue
		}
		calls.Go(func() { // a node of an earlier release does not answer
			if theirs, err := route.CallPeer[struct{}, []string](ctx, n.Router, x.RaftID, route.MethodAutoApprove, struct{}{}); err == nil && !slices.Equal(theirs, mine) {
				differs[i] = fmt.Sprintf("%s has %q", x.NodeID, theirs)
			}
		})
	}
	calls.Wait()
	if differs = slices.DeleteFunc(differs, func(s string) bool { return s == "" }); len(differs) > 0 {
		add(route.LayerGovernance, "auto-approval", route.CheckWarn, "remove the flag and store the patterns in a fleet record: quorate fleet put FLEET --auto-approve PATTERN; fleet * applies to all",
			"--auto-approve differs between nodes: %s has %q, but %s", n.ID.NodeID, mine, strings.Join(differs, ", "))
	}
}
