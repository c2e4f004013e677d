package node

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/spec"
)

// The agent IDs "." and ".." are rejected, but a stored agent with such an ID can be read and
// removed.
func TestDotAgentIDs(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n, cl := c.nodes[0], clientOf(t, c.nodes[0])
	for _, id := range []string{".", ".."} {
		if _, err := cl.Register(t.Context(), manifest(id, 0, "vet:go")); code(err) != "invalid_manifest" {
			t.Errorf("%s is registered: %v", id, err)
		}
		old := &ledger.AgentRegister{ID: id, Manifest: []byte(`{"agent_id":"` + id + `"}`), Capabilities: []ledger.CapabilitySpec{{Action: "vet", Target: "go"}}}
		if a := n.core.Load().Do(t.Context(), spec.ControlShard, []ledger.Command{old})[0]; a.Err != nil || a.Outcome.Code != ledger.OK {
			t.Fatal(a)
		}
		if a, err := cl.Agent(t.Context(), id); err != nil || a.AgentID != id {
			t.Errorf("%s: %+v, %v", id, a, err)
		}
		if err := cl.Deregister(t.Context(), id); err != nil {
			t.Errorf("%s stays: %v", id, err)
		}
		if _, err := cl.Agent(t.Context(), id); code(err) != "agent_not_registered" {
			t.Errorf("%s is still there: %v", id, err)
		}
	}
}
