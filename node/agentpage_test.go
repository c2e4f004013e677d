package node

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Every node can page through agents and their trust, even if the manifests together exceed the
// size limit of a peer response.
func TestManyAgentsAreListed(t *testing.T) {
	t.Parallel()
	const count = 280
	c := startCluster(t, 3, func(cfg *Config) { cfg.AgentInterval = time.Hour }) // an agent that times out between pages would change its position
	ctx, about := t.Context(), json.RawMessage(`"`+strings.Repeat("x", 60<<10)+`"`)
	var wg sync.WaitGroup
	for part := range 10 {
		wg.Go(func() {
			for i := part; i < count; i += 10 {
				m := api.Manifest{AgentID: fmt.Sprintf("a%03d", i), Metadata: about, Capabilities: []api.Capability{{Action: "vet", Target: "go"}}}
				if err := decided(func() error { _, err := c.nodes[0].Register(ctx, m); return err }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	for _, n := range c.nodes {
		for _, action := range []string{"", "vet"} {
			seen := map[string]bool{}
			for f := (api.AgentFilter{Action: action, Limit: api.MaxPage}); ; {
				p, err := n.Agents(ctx, f)
				if err != nil || p.Count != count || len(p.Agents) == 0 || (p.Recommended != "") != (action != "") {
					t.Fatalf("%s: %d agents of %d, recommended %q: %v", n.NodeID(), len(p.Agents), p.Count, p.Recommended, err)
				}
				for _, a := range p.Agents {
					seen[a.AgentID] = true
				}
				if f.Cursor = p.NextCursor; f.Cursor == "" {
					break
				}
			}
			if len(seen) != count {
				t.Errorf("%s lists %d agents, there are %d", n.NodeID(), len(seen), count)
			}
		}
		if p, err := n.Trusts(ctx, api.TrustFilter{Tier: api.TrustUnproven, Limit: 10}); err != nil || len(p.Trust) != 10 || p.NextCursor == "" {
			t.Errorf("%s: %d agents' trust: %v", n.NodeID(), len(p.Trust), err)
		}
	}
}
