package rules

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/spec"
)

// CheckAutoApprove validates an auto-approval pattern, which is "*" or ACTION:TARGET where either part may be
// "*". It rejects partial wildcards: an earlier release treated their * as a literal, so expanding it would
// make an existing configuration approve more.
func CheckAutoApprove(p string) error {
	if p == pattern.Any {
		return nil
	}
	if err := pattern.CheckCapability(p); err != nil {
		return err
	}
	if action, target, _ := strings.Cut(p, ":"); pattern.PartialCapability(p) || spec.CheckText("", action, target) != nil {
		return fmt.Errorf("%q matches nothing: want ACTION:TARGET, where either part may be *", p)
	}
	return nil
}

// autoApproval returns the pattern that auto-approves an action, or "". from is the fleet whose record
// holds the pattern, or "" for this node's flag.
func (n *Rules) autoApproval(fleet, action, target string) (granted, from string) {
	for _, from := range [...]string{"", fleet, ledger.EveryFleet} {
		var patterns []string
		if from == "" {
			patterns = n.flagged
		} else if f := n.Fleets.Of(from); f != nil {
			patterns = f.AutoApprove
		}
		for _, p := range patterns {
			if p == pattern.Any || pattern.Grants(p, action, target) {
				return p, from
			}
		}
	}
	return "", ""
}

// Approves reports whether a capability is auto-approved in a fleet.
func (n *Rules) Approves(fleet, capability string) bool {
	action, target, _ := strings.Cut(capability, ":")
	granted, _ := n.autoApproval(fleet, action, target)
	return granted != ""
}

func (n *Rules) flaggedHere(context.Context, struct{}) ([]string, error) {
	return slices.Compact(slices.Sorted(slices.Values(n.flagged))), nil
}

// Check adds to the doctor report whether the reachable nodes have the same --auto-approve patterns,
// and the packs that cannot be evaluated.
func (n *Rules) Check(ctx context.Context, add route.AddCheck) {
	for _, f := range n.Fleets.All() {
		if _, e := n.PacksOf(f.FleetID); e != nil {
			add(7, "rule packs of fleet "+f.FleetID, "fail", e.Hint, "%s", e.Detail)
		}
	}
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	mine, _ := n.flaggedHere(ctx, struct{}{})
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
		add(7, "auto-approval", "warn", "remove the flag and store the patterns in a fleet record: quorate fleet put FLEET --auto-approve PATTERN; fleet * applies to all",
			"--auto-approve differs between nodes: %s has %q, but %s", n.ID.NodeID, mine, strings.Join(differs, ", "))
	}
}
