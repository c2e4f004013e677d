package handoff

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

// A handoff never gives an agent a task that it declares but is not permitted to run.
func TestFitKeepsToPermits(t *testing.T) {
	a := api.Agent{State: api.AgentHealthy, Available: []string{"deploy:staging", "vet:*"}}
	a.Capabilities = []api.Capability{{Action: "deploy", Target: "*"}, {Action: "vet", Target: "*"}}
	for capability, want := range map[string]bool{"deploy:staging": true, "vet:go": true, "deploy:production": false} {
		if err := checkReceiver(&a, capability, nil); (err == nil) != want {
			t.Errorf("%s: %v", capability, err)
		}
	}
}
