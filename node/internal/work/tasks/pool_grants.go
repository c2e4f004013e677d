package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A pool's agent may hold a fleet's task, but not submit or read the fleet's other tasks. Its children and hooks would do
// both, so they need the fleet's grant, and its keys find only the tasks of its own tree.

// DefaultKeyPrefix starts the key of an effect that was called without one.
const DefaultKeyPrefix = "step-"

// checkGrant returns an error if a pool's agent asks for work that the fleet has not granted to its pools.
func (n *Tasks) checkGrant(ctx context.Context, c ledger.Command, asked *api.TaskSpec) *api.Error {
	s := spec.DeclaredSpec(c)
	f := n.rules.Fleets.Of(s.Fleet)
	if f == nil || api.CallerOf(ctx).Sees(s.Fleet) || n.FormatOf(spec.ControlShard) < ledger.Format4 { // older nodes drop grants
		return nil
	}
	var terms task.Terms
	if d, ok := c.(*task.Declare); ok {
		terms = d.Terms
	}
	work := []task.Hook{terms.Rollback}
	if !terms.Self {
		work = append(work, task.Hook{Action: s.Action, Target: s.Target})
	}
	if terms.Self || terms.Verify.Action != s.Action+".verify" || terms.Verify.Target != s.Target { // not the verifier of an SDK's effect
		work = append(work, terms.Verify)
	}
	var gate api.Gate
	if json.Unmarshal(asked.Gate, &gate) == nil && gate.Check != nil {
		work = append(work, task.Hook{Action: gate.Check.Action, Target: cmp.Or(gate.Check.Target, s.Target)})
	}
	if terms.OnFailureAll {
		work = append(work, task.Hook{Action: "rollback", Target: "session"})
	}
	for _, h := range work {
		capability := h.Action + ":" + h.Target
		if h.Declared() && !slices.ContainsFunc(f.PoolGrants, func(p string) bool { return pattern.Match(p, capability) }) {
			return problem.PoolNotGranted.Errorf("fleet %s does not let its pools create %s; add it with quorate fleet put %[1]s --pool-grant", s.Fleet, capability)
		}
	}
	return nil
}

// checkAttachment returns an error if a pool's agent has named the key of a task that does not descend from the one that
// it holds. After a retry or a fork, a default key also finds the effects of that task's counterpart.
func (n *Tasks) checkAttachment(ctx context.Context, s *task.Spec, existing ledger.TaskID) error {
	if api.CallerOf(ctx).Sees(s.Fleet) {
		return nil
	}
	o, err := n.originOf(ctx, existing)
	if err != nil || slices.Contains(o.Ancestors, s.Parent) {
		return err
	}
	own := ledger.DecodeProvenance(s.Provenance).Ancestors
	if strings.HasPrefix(s.Key, DefaultKeyPrefix) && len(own) > 0 && slices.Contains(o.Ancestors, own[0]) {
		return nil
	}
	return problem.PoolNotGranted.Errorf("the key %.80q belongs to a task outside the tree of %s", s.Key, s.Parent).WithHint("use another key")
}
