package authn

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// inviteTTL is the lifetime of an invitation.
const inviteTTL = time.Hour

// Invite creates the enrollment token for an admitted node and revokes the node's earlier ones.
func (n *Service) Invite(ctx context.Context, nodeID string) (text string, end time.Time, err error) {
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return "", end, problem.From(err)
	}
	admitted := false
	var old []ledger.Command
	by := api.CallerOf(ctx).Name
	n.Control.View(func(c *control.Control) {
		admitted = isAdmitted(c, nodeID)
		for _, t := range c.Tokens() {
			if t.Name == nodeID && slices.Equal(t.Roles, []string{ops.RoleNode}) {
				old = append(old, &control.TokenRemove{Hash: t.Hash, By: by})
			}
		}
	})
	if !admitted {
		return "", end, problem.NotInvited(nodeID)
	}
	if err := n.Upgraded(ctx, "invitations"); err != nil {
		return "", end, err
	}
	text = newToken()
	millis := n.LedgerMillis() + inviteTTL.Milliseconds()
	put := &control.TokenPut{Hash: sha256.Sum256([]byte(text)), Name: nodeID, Roles: []string{ops.RoleNode}, EndMillis: millis, By: by}
	return text, time.UnixMilli(millis).UTC(), errors.Join(n.proposeAll(ctx, old), n.CommitControl(ctx, put, problem.RefusedOr(problem.NoToken(""))))
}

// proposeAll proposes commands to the control shard. It returns proposal errors but ignores rejections.
func (n *Service) proposeAll(ctx context.Context, list []ledger.Command) error {
	for _, a := range n.Do(ctx, spec.ControlShard, list) {
		if a.Err != nil {
			return problem.From(a.Err)
		}
	}
	return nil
}

// Enrol consumes the caller's invitation and returns the invited node's ID.
func (n *Service) Enrol(ctx context.Context) (nodeID string, err error) {
	c := api.CallerOf(ctx)
	if !slices.Equal(c.Roles, []string{ops.RoleNode}) {
		return "", problem.NotInvited(c.Name)
	}
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return "", problem.From(err)
	}
	admitted := false
	n.Control.View(func(state *control.Control) { admitted = isAdmitted(state, c.Name) })
	if !admitted { // it was removed, or has joined without the invitation
		return "", problem.NotInvited(c.Name)
	}
	if err := n.Revoke(ctx, c.Token); err != nil {
		return "", err // another host may have used the invitation first
	}
	return c.Name, nil
}

// isAdmitted reports whether a node is admitted and has not joined yet.
func isAdmitted(c *control.Control, nodeID string) bool {
	return slices.ContainsFunc(c.Invites(), func(x control.Invite) bool { return x.NodeID == nodeID })
}
