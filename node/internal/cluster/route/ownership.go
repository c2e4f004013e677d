package route

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Every write passes through Do, which attributes it to the caller in its context. No service can therefore skip the
// ownership rule; see [control.Ownership]. Before format 4, the local replica applies that rule in place of the ledger.

// PrincipalOf returns the caller in ctx, or the zero Principal if it is not authenticated.
func PrincipalOf(ctx context.Context) ledger.Principal {
	c := api.CallerOf(ctx)
	p := ledger.Principal{Name: c.Name, Token: c.Token, Fleet: c.Fleet, Creators: c.Creators}
	switch {
	case c.Fleet == "" && !c.Proven() && c.Known != api.KnownSocket:
		return ledger.Principal{}
	case len(c.Roles) > 0 && !slices.Contains(c.Roles, api.RoleAdmin): // only an embedding program names a caller without roles
		p.Level = ledger.LevelApplication
	case c.Fleet != "":
		p.Level = ledger.LevelFleet
	default:
		p.Level = ledger.LevelPlatform
	}
	return p
}

type keepOwnerKey struct{}

// KeepingOwner returns a context whose writes leave objects to their owners.
func KeepingOwner(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepOwnerKey{}, true)
}

// MayChange returns an error unless the caller may change an object that it can see. Do checks that too, so call this only
// where a handler would otherwise reveal or do something first.
func (n *Router) MayChange(ctx context.Context, o control.Object) error {
	by := PrincipalOf(ctx)
	return n.CheckControl(ctx, func() (err error) {
		n.Control.View(func(c *control.Control) {
			if !c.MayChange(o, &by) {
				err = problem.NotOwner(c.Owned(o), by.Level)
			}
		})
		return err
	})
}

// doAttributed is Do for commands of which some are attributable.
func (n *Router) doAttributed(ctx context.Context, shard uint32, cmds []ledger.Command) []CommandResult {
	by, sent := PrincipalOf(ctx), slices.Clone(cmds)
	if shard == spec.ControlShard && by.Level != ledger.LevelUnknown && n.FormatOf(shard) < ledger.Format4 && n.HasControlReplica() {
		if err := n.AwaitControl(ctx); err != nil {
			return failAll(len(cmds), err)
		}
	}
	for i, c := range cmds {
		if by.Level == ledger.LevelUnknown || !ledger.Attributable(c) {
			continue
		}
		if n.FormatOf(spec.ControlShard) >= ledger.Format4 {
			sent[i] = &ledger.Attributed{By: by, KeepOwner: ctx.Value(keepOwnerKey{}) != nil, Command: c}
		} else if err := n.MayChange(ctx, control.ObjectOf(c)); err != nil {
			return failAll(len(cmds), err)
		}
	}
	results := n.do(ctx, shard, sent)
	for i := range results {
		if results[i].Outcome.Code == ledger.NotOwner {
			_ = n.AwaitControl(ctx) // only to name the owner
			n.Control.View(func(c *control.Control) {
				results[i].Err = problem.NotOwner(c.Owned(control.ObjectOf(cmds[i])), by.Level)
			})
		}
	}
	return results
}
