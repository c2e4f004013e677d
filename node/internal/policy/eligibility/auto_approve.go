package eligibility

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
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

// AutoApproval returns the pattern that auto-approves an action, or "". from is the fleet whose record
// holds the pattern, or "" for this node's flag.
func (n *Service) AutoApproval(fleet, action, target string) (granted, from string) {
	for _, from := range [...]string{"", fleet, control.EveryFleet} {
		var patterns []string
		if from == "" {
			patterns = n.flagged
		} else if f := n.fleets.Of(from); f != nil {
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
func (n *Service) Approves(fleet, capability string) bool {
	action, target, _ := strings.Cut(capability, ":")
	granted, _ := n.AutoApproval(fleet, action, target)
	return granted != ""
}

// Flagged returns this node's own auto-approval patterns, sorted and without duplicates.
func (n *Service) Flagged() []string { return slices.Compact(slices.Sorted(slices.Values(n.flagged))) }
