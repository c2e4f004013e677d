package sim

import (
	"strings"
	"testing"
)

// TestUnsyncedPromises checks that every seed finds a missing sync, without waiting for a crash.
func TestUnsyncedPromises(t *testing.T) {
	for _, plant := range []Plant{PlantAckBeforeSync, PlantHardStateSkipped} {
		for seed := uint64(1); seed <= 10; seed++ {
			cfg := Config{Seed: seed, Plant: plant}
			if len(newSim(cfg).initialConf.GetVoters()) == 1 {
				continue // it sends no message
			}
			_, err := Run(cfg)
			if err == nil || !strings.Contains(err.Error(), "its synced log") {
				t.Errorf("%s with seed %d: got %v, want a message that precedes its sync", plant, seed, err)
			}
		}
	}
}
