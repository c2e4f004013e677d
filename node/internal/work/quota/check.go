package quota

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

const (
	largestFleets = 3  // named by Check
	warnPercent   = 80 // of a quota
)

// Check names the fleets that store the most, and warns about each fleet that is near its quota.
func (s *Service) Check(ctx context.Context, add route.AddCheck) {
	ctx, cancel := s.r.WithPeerTimeout(ctx, usageTimeout)
	defer cancel()
	parts, err := s.usageByShard(ctx, "")
	if err != nil { // other checks report a shard without a leader
		return
	}
	s.checkWaiting(parts, add)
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
			add.In(fleet)(route.LayerGovernance, "storage_quota", route.CheckWarn, s.storedHint(fleet), "fleet %s uses %d%% of its quota of %d stored bytes", fleet, 100*stored[fleet]/most, most)
		}
	}
	if len(largest) > 0 {
		add(route.LayerCoordination, "fleet_storage", route.CheckOK, "", "largest fleets by stored task data: %s", strings.Join(largest, ", "))
	}
}

// checkWaiting warns about each fleet that is near a quota on its waiting tasks.
func (s *Service) checkWaiting(parts []shardUsage, add route.AddCheck) {
	waiting := map[string]task.Waiting{}
	for _, u := range parts {
		for fleet, w := range u.Waiting {
			waiting[fleet] = task.Waiting{Tasks: waiting[fleet].Tasks + w.Tasks, Bytes: waiting[fleet].Bytes + w.Bytes}
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(waiting)) {
		check := func(unit string, used, most int64) {
			if most > 0 && 100*used/most >= warnPercent {
				add.In(fleet)(route.LayerGovernance, "waiting_quota", route.CheckWarn, "add workers, cancel tasks, or "+s.raiseHint(fleet, "max-waiting-"+unit),
					"fleet %s uses %d%% of its quota of %d waiting %s", fleet, 100*used/most, most, unit)
			}
		}
		check("tasks", waiting[fleet].Tasks, s.of(fleet).MaxWaitingTasks)
		check("bytes", waiting[fleet].Bytes, s.of(fleet).MaxWaitingBytes)
	}
}

func (s *Service) storedHint(fleet string) string {
	return "erase finished tasks or shorten their retention, or " + s.raiseHint(fleet, "max-stored-bytes")
}

// raiseHint gives the command that sets one flag of a fleet's quota. A fleet's first quota replaces the whole default
// quota, so the command then repeats the other figures.
func (s *Service) raiseHint(fleet, flag string) string {
	args := advice.Quote(fleet) + advice.Flag(flag, "N")
	if f := s.fleets.Of(fleet); f == nil || f.Quota == (api.FleetQuota{}) {
		q := s.of(fleet)
		figures := map[string]float64{"max-waiting-tasks": float64(q.MaxWaitingTasks), "max-waiting-bytes": float64(q.MaxWaitingBytes),
			"max-stored-bytes": float64(q.MaxStoredBytes), "max-step-bytes": float64(q.MaxStepBytes), "submits-per-second": q.SubmitsPerSecond}
		for _, other := range slices.Sorted(maps.Keys(figures)) {
			if other != flag && figures[other] > 0 {
				args += advice.Flag(other, strconv.FormatFloat(figures[other], 'f', -1, 64))
			}
		}
	}
	return "ask a cluster administrator to run `quorate fleet put " + args + "`"
}
