package members

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// MaxMembers limits the size of a cluster. Every member has a replica of the control shard, and a connection to every other.
const MaxMembers = 48

// maxMembersBeforeFormat5 applies while an earlier release may lead the control shard. It would not add another
// replica, and would stop all other membership changes.
const maxMembersBeforeFormat5 = 15

// decideWithinLimit is like decideNode for a command that admits a node or lets it join.
func (n *Members) decideWithinLimit(ctx context.Context, nodeID string, cmd ledger.Command) error {
	if err := n.lockMembership(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	var size clusterSize
	var member, admitted bool
	n.Control.View(func(c *control.Control) {
		size = clusterSize{members: len(c.Members()), admitted: len(c.Invites())}
		member = slices.ContainsFunc(c.Members(), func(m control.Member) bool { return m.NodeID == nodeID })
		admitted = slices.ContainsFunc(c.Invites(), func(v control.Invite) bool { return v.NodeID == nodeID })
	})
	grows := !member && !admitted
	if _, joins := cmd.(*control.NodeJoin); joins { // an earlier release may have admitted too many
		grows = admitted
		size.admitted = 0
	}
	if err := size.checkRoom(n.FormatOf(spec.ControlShard)); grows && err != nil {
		return err
	}
	return n.decideNode(ctx, cmd)
}

type clusterSize struct{ members, admitted int }

// checkRoom returns an error unless another node fits.
func (s clusterSize) checkRoom(format uint8) error {
	switch {
	case s.members+s.admitted >= MaxMembers:
		return problem.TooManyMembers.Errorf("the cluster has %d members and admitted nodes; the limit is %d", s.members+s.admitted, MaxMembers)
	case s.members >= maxMembersBeforeFormat5 && format < ledger.Format5:
		return problem.UpgradeNotFinished(fmt.Sprintf("having more than %d members", maxMembersBeforeFormat5))
	}
	return nil
}
