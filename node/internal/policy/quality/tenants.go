package quality

import (
	"context"
	"crypto/sha256"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
)

// MaxFleetGates limits the gates that one fleet's administrators can create, so that one fleet cannot use
// up the cluster's limit.
const MaxFleetGates = 32

// visible reports whether a gate can apply to a fleet that the caller may access.
func visible(c *api.Caller, g *api.NamedGate) bool {
	if c.Fleet != "" {
		return inFleet(g, c.Fleet)
	}
	return g.FleetID == "" || pattern.Has(g.FleetID) || c.Sees(g.FleetID)
}

func (n *Quality) named(name string) *storedGate {
	all := n.gates()
	if i := slices.IndexFunc(all, func(g *storedGate) bool { return g.Name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// CheckReferences returns an error if a task's gate names a gate that the caller may not see, or that
// another fleet manages.
func (n *Quality) CheckReferences(ctx context.Context, gate []byte, fleet string) *api.Error {
	own, e := decode(gate)
	caller := api.CallerOf(ctx)
	for _, name := range own.Gates {
		if g := n.named(name); g != nil && (!visible(&caller, &g.NamedGate) || g.FleetManaged && g.FleetID != fleet) {
			return problem.NoGate(name)
		}
	}
	return e
}

// write stores a gate, or deletes it if text is empty, and waits until the reachable nodes apply the change.
func (n *Quality) write(ctx context.Context, name string, text []byte, by string) error {
	var c ledger.Command = &control.DocumentPut{Name: control.ClassGate + "/" + name, Text: text, By: by}
	if len(text) == 0 {
		c = &control.DocumentRemove{Name: control.ClassGate + "/" + name, By: by}
	}
	if api.CallerOf(ctx).Fleet != "" {
		was, err := n.ownGate(ctx, name, len(text) == 0)
		if err != nil {
			return err
		}
		c = &control.DocumentSwap{Name: control.ClassGate + "/" + name, Was: was, Text: text, By: by}
	}
	if err := n.CommitControl(ctx, c, problem.RefusedOr(problem.NoGate(name))); err != nil {
		return err
	}
	n.Propagate(ctx)
	return nil
}

// ownGate checks that a fleet's administrator may change a gate, and returns the digest of its stored text.
func (n *Quality) ownGate(ctx context.Context, name string, remove bool) (was [32]byte, err error) {
	if err := n.RequireFormat(ctx, ledger.Format3, "gates that a fleet manages"); err != nil {
		return was, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return was, err
	}
	caller := api.CallerOf(ctx)
	own := func(g *storedGate) bool { return g.FleetManaged && g.FleetID == caller.Fleet }
	switch g := n.named(name); {
	case g != nil && own(g):
		return sha256.Sum256(g.text), nil
	case remove && (g == nil || !visible(&caller, &g.NamedGate)):
		return was, problem.NoGate(name)
	case g != nil:
		return was, problem.GateNotYours.Errorf("the gate name %s is in use, and fleet %s does not manage that gate", name, caller.Fleet)
	}
	if count := len(slices.DeleteFunc(slices.Clone(n.gates()), func(g *storedGate) bool { return !own(g) })); count >= MaxFleetGates {
		return was, problem.InvalidGate.Errorf("fleet %s manages %d gates; the limit is %d", caller.Fleet, count, MaxFleetGates)
	}
	return was, nil
}
