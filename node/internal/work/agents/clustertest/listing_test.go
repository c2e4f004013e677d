//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/spec"
)

// Every node can page through agents and their trust, even if the manifests together exceed the
// size limit of a peer response.
func TestManyAgentsAreListed(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	const count = 280
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) { cfg.AgentInterval = time.Hour }}, func(t *testing.T, c *nodetest.Cluster) { // an agent that times out between pages would change its position
		ctx, about := t.Context(), json.RawMessage(`"`+strings.Repeat("x", 60<<10)+`"`)
		var wg sync.WaitGroup
		for part := range 10 {
			wg.Go(func() {
				for i := part; i < count; i += 10 {
					m := api.Manifest{AgentID: fmt.Sprintf("a%03d", i), Metadata: about, Capabilities: []api.Capability{{Action: "vet", Target: "go"}}}
					if err := nodetest.RetryUnknown(func() error { _, err := c.Nodes[0].Register(ctx, m); return err }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		for _, n := range c.Nodes {
			for _, action := range []string{"", "vet"} {
				seen := map[string]bool{}
				for f := (api.AgentFilter{Action: action, Limit: api.MaxPage}); ; {
					p, err := n.Agents(ctx, f)
					if err != nil || p.Count != count || len(p.Agents) == 0 || (p.Recommended != "") != (action != "") {
						t.Fatalf("%s: %d agents of %d, recommended %q: %v", n.ID, len(p.Agents), p.Count, p.Recommended, err)
					}
					for _, a := range p.Agents {
						seen[a.AgentID] = true
					}
					if f.Cursor = p.NextCursor; f.Cursor == "" {
						break
					}
				}
				if len(seen) != count {
					t.Errorf("%s lists %d agents, there are %d", n.ID, len(seen), count)
				}
			}
			if p, err := n.Trusts(ctx, api.TrustFilter{Tier: api.TrustUnproven, Limit: 10}); err != nil || len(p.Trust) != 10 || p.NextCursor == "" {
				t.Errorf("%s: %d agents' trust: %v", n.ID, len(p.Trust), err)
			}
		}
	})
}

// The agent IDs "." and ".." are rejected, but a stored agent with such an ID can be read and
// removed.
func TestDotAgentIDs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, cl := c.Nodes[0], c.ClientOf(c.Nodes[0])
		for _, id := range []string{".", ".."} {
			if _, err := cl.Register(t.Context(), nodetest.Manifest(id, 0, "vet:go")); nodetest.Code(err) != "invalid_manifest" {
				t.Errorf("%s is registered: %v", id, err)
			}
			old := &ledger.AgentRegister{ID: id, Manifest: []byte(`{"agent_id":"` + id + `"}`), Capabilities: []ledger.CapabilitySpec{{Action: "vet", Target: "go"}}}
			if a := n.Router().Do(t.Context(), spec.ControlShard, []ledger.Command{old})[0]; a.Err != nil || a.Outcome.Code != ledger.OK {
				t.Fatal(a)
			}
			if a, err := cl.Agent(t.Context(), id); err != nil || a.AgentID != id {
				t.Errorf("%s: %+v, %v", id, a, err)
			}
			if err := cl.Deregister(t.Context(), id); err != nil {
				t.Errorf("%s stays: %v", id, err)
			}
			if _, err := cl.Agent(t.Context(), id); nodetest.Code(err) != "agent_not_registered" {
				t.Errorf("%s is still there: %v", id, err)
			}
		}
	})
}
