package quota

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

const (
	largestFleets = 3  // named by Check
	warnPercent   = 80 // of max_stored_bytes
	storedHint    = "erase finished tasks or shorten their retention, or ask a cluster administrator to run `quorate fleet put %s --max-stored-bytes`"
)

// Check names the fleets that store the most, and warns about each fleet that is near its quota.
func (s *Service) Check(ctx context.Context, add route.AddCheck) {
	ctx, cancel := s.r.WithPeerTimeout(ctx, usageTimeout)
	defer cancel()
	parts, err := s.usageByShard(ctx, "")
	if err != nil { // other checks report a shard without a leader
		return
	}
	stored := map[string]int64{}
	for _, u := range parts {
		for fleet, bytes := range u.ByFleet {
			stored[fleet] += bytes
		}
	}
	var largest []string
	bySize := func(a, b string) int { return cmp.Or(cmp.Compare(stored[b], stored[a]), cmp.Compare(a, b)) }
	for i, fleet := range slices.SortedFunc(maps.Keys(stored), bySize) {
		if i < largestFleets {
			largest = append(largest, fmt.Sprintf("%s %.1f MiB", fleet, float64(stored[fleet])/(1<<20)))
		}
		if most := s.of(fleet).MaxStoredBytes; most > 0 && 100*stored[fleet]/most >= warnPercent {
			add(7, "storage_quota", "warn", fmt.Sprintf(storedHint, fleet), "fleet %s uses %d%% of its quota of %d stored bytes", fleet, 100*stored[fleet]/most, most)
		}
	}
	if len(largest) > 0 {
		add(5, "fleet_storage", "ok", "", "largest fleets by stored task data: %s", strings.Join(largest, ", "))
	}
}
