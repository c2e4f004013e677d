package directory

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of a manifest.
const (
	MaxCapabilities  = 256
	MaxManifestBytes = 64 << 10
	minHeartbeat     = 100 * time.Millisecond
	maxHeartbeat     = 24 * time.Hour
)

// Register creates or replaces an agent's manifest.
func (n *Directory) Register(ctx context.Context, m api.Manifest) (api.Agent, error) {
	if _, err := n.Put(ctx, m); err != nil {
		return api.Agent{}, err
	}
	return n.Agent(ctx, m.AgentID)
}

// Put is like Register, but does not read the agent back from the control leader.
func (n *Directory) Put(ctx context.Context, m api.Manifest) (changed bool, err error) {
	caps, err := parseManifest(&m)
	if err != nil {
		return false, err
	}
	if err := n.Stamp(ctx, &m); err != nil {
		return false, err
	}
	b, jerr := json.Marshal(m)
	if jerr != nil {
		return false, problem.InvalidManifest(jerr.Error())
	}
	if f := text.JSON(b); f != nil { // limits and metadata are raw client JSON
		return false, problem.InvalidManifest(f.Error())
	}
	if len(b) > MaxManifestBytes {
		return false, problem.InvalidManifest(fmt.Sprintf("it has %d bytes; the limit is %d", len(b), MaxManifestBytes))
	}
	a := n.commitRegistration(ctx, &control.AgentRegister{ID: m.AgentID, Manifest: b, Capabilities: caps, MaxTasks: uint32(m.MaxTasks)}, &m)
	if a.Err != nil {
		return false, problem.From(a.Err)
	}
	if a.Outcome.Code != ledger.OK {
		return false, problem.RefusedAgent(m.AgentID, a.Outcome)
	}
	for _, fn := range n.watchers {
		fn(m.AgentID)
	}
	n.Tracker.Seen(m.AgentID)
	return !a.Outcome.Replayed, nil
}

// Check validates a manifest's fields as [Directory.Register] does.
func Check(m *api.Manifest) error {
	_, err := parseManifest(m)
	return err
}

func parseManifest(m *api.Manifest) ([]control.CapabilitySpec, error) {
	if m.AgentID == "" || len(m.AgentID) > spec.MaxNameBytes || strings.ContainsAny(m.AgentID, "/ \t\n") {
		return nil, problem.InvalidManifest(fmt.Sprintf("agent_id %q must be 1 to %d bytes without slashes or whitespace", m.AgentID, spec.MaxNameBytes))
	}
	if m.AgentID == "." || m.AgentID == ".." {
		return nil, problem.InvalidManifest(fmt.Sprintf("agent_id %q is a reserved URL path segment; choose another ID", m.AgentID))
	}
	if e := spec.CheckNames("agent_id", m.AgentID); e != nil {
		return nil, e
	}
	for _, s := range []string{m.AgentID, m.FleetID} {
		if f := text.Name(s); f != nil {
			return nil, problem.InvalidManifest(fmt.Sprintf("%q, %v", s, f))
		}
	}
	if len(m.Capabilities) == 0 || len(m.Capabilities) > MaxCapabilities {
		return nil, problem.InvalidManifest(fmt.Sprintf("it has %d capabilities; it must have 1 to %d", len(m.Capabilities), MaxCapabilities))
	}
	if m.MaxTasks < 0 || m.MaxTasks > 1<<20 {
		return nil, problem.InvalidManifest(fmt.Sprintf("max_concurrent_tasks %d must be between 0 and %d", m.MaxTasks, 1<<20))
	}
	if m.Heartbeat != 0 && !(m.Heartbeat >= minHeartbeat.Seconds() && m.Heartbeat <= maxHeartbeat.Seconds()) {
		return nil, problem.InvalidManifest(fmt.Sprintf("heartbeat_seconds %g must be between %g and %g", m.Heartbeat, minHeartbeat.Seconds(), maxHeartbeat.Seconds()))
	}
	var caps []control.CapabilitySpec
	for _, c := range m.Capabilities {
		if c.Action == "" || c.Target == "" || len(c.Action) > spec.MaxNameBytes || len(c.Target) > spec.MaxNameBytes || strings.ContainsAny(c.Action, ": \t\n") {
			return nil, problem.InvalidManifest(fmt.Sprintf("capability %q:%q is not ACTION:TARGET", c.Action, c.Target))
		}
		if e := spec.CheckText(fmt.Sprintf("capability %q", c.Action+":"+c.Target), c.Action, c.Target); e != nil {
			return nil, problem.InvalidManifest(e.Detail)
		}
		x := control.CapabilitySpec{Action: c.Action, Target: c.Target, MaxConcurrent: uint32(max(c.MaxConcurrent, 0)), ConfidenceMillis: 500}
		if c.Confidence != nil {
			if *c.Confidence < 0 || *c.Confidence > 1 {
				return nil, problem.InvalidManifest(fmt.Sprintf("confidence %g of %s:%s must be between 0 and 1", *c.Confidence, c.Action, c.Target))
			}
			x.ConfidenceMillis = uint32(*c.Confidence * 1000)
		}
		caps = append(caps, x)
	}
	if m.Blueprint != "" && !blueprint.IsID(m.Blueprint) {
		return nil, problem.InvalidManifest(fmt.Sprintf("blueprint %.80q is not a valid blueprint ID", m.Blueprint))
	}
	return underBlueprint(caps, m.Blueprint), nil
}

// commitRegistration claims the ID of a stamped manifest for its fleet, then registers the agent.
func (n *Directory) commitRegistration(ctx context.Context, c *control.AgentRegister, m *api.Manifest) route.CommandResult {
	if err := n.claimID(ctx, m.AgentID, ops.Home{Fleet: m.FleetID, Dedicated: m.Dedicated}.Pool()); err != nil {
		return route.CommandResult{Err: problem.From(err)}
	}
	cmds, affectsCertificate := n.registration(c, m)
	result := n.Do(ctx, spec.ControlShard, cmds)[0]
	if affectsCertificate && result.Err == nil { // no node may assign work by the old certificate once this returns
		n.Propagate(ctx)
	}
	return result
}

// registration returns the control shard commands that register a manifest. They revoke the agent's
// certificate if it was issued for a different model, unless that is just another version.
func (n *Directory) registration(c *control.AgentRegister, m *api.Manifest) (cmds []ledger.Command, affectsCertificate bool) {
	cmds = []ledger.Command{c}
	n.Control.View(func(x *control.Control) {
		has, ok := x.Certificate(m.AgentID)
		if !ok || has.Lost != "" {
			return
		}
		affectsCertificate = has.Tested != nil && has.Tested.Registered != control.AgentVersion(c.Manifest)
		if has.Model != m.Model() && (has.Tested == nil || x.Format() < ledger.Format4) {
			cmds = append(cmds, &control.CertificateEnd{Agent: m.AgentID, Manifest: sha256.Sum256(c.Manifest), Reason: "its model changed"})
		}
	})
	return cmds, affectsCertificate
}

// Deregister calls disconnect and then removes an agent, whose tasks are reassigned. If the agent has
// registered again since the request's cutoff (see package cutoff), Deregister keeps it and returns true.
func (n *Directory) Deregister(ctx context.Context, id string, disconnect func(ctx context.Context, id string) error) (superseded bool, err error) {
	asOf, err := n.Cutoff(ctx, "deregister "+id, spec.ControlShard)
	if err != nil {
		return false, err
	}
	var cmd ledger.Command = &control.AgentDeregister{ID: id}
	if index, ok := asOf[spec.ControlShard]; ok {
		cmd = &control.AgentDeregisterAsOf{ID: id, AsOf: index}
		// The ledger also checks for a newer registration, but only after disconnect has run.
		if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
			return false, problem.From(err)
		}
		if n.Control.View(func(c *control.Control) { superseded = c.RegisteredAfter(id, index) }); superseded {
			return true, nil
		}
	}
	if err := disconnect(ctx, id); err != nil {
		return false, err
	}
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{cmd})[0]
	switch {
	case a.Err != nil:
		return false, problem.From(a.Err)
	case a.Outcome.Code != ledger.OK && a.Outcome.Code != ledger.NotDue:
		return false, problem.NoAgent(id)
	}
	return a.Outcome.Code == ledger.NotDue, nil
}
