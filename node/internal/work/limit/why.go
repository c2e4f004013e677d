package limit

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// Why explains a task that waits for a slot of its limit.
func (s *Service) Why(ctx context.Context, t *api.Task) (summary string, details []string) {
	name := task.LimitName{Fleet: t.FleetID, Name: t.Limit.Name}
	summary = "waits for limit " + name.Name
	ctx, cancel := s.r.WithPeerTimeout(ctx, route.AttemptTimeout/2) // the caller's own request must not time out
	defer cancel()
	u, err := s.usageOf(ctx, name, t.Limit.Key)
	switch {
	case err != nil:
		return summary + fmt.Sprintf(", whose home shard %d is unavailable", s.r.LimitShard(name)), []string{err.Error()}
	case u.missing():
		return summary + ", which does not exist in fleet " + name.Fleet, []string{createHint(name)}
	}
	details = []string{fmt.Sprintf("all keys: %d running, %d waiting", u.All.Running, u.All.Waiting),
		fmt.Sprintf("key %q: %d running, %d waiting", t.Limit.Key, u.Key.Running, u.Key.Waiting)}
	if u.All.PausedMillis != 0 {
		details = append(details, "to end the pause now, change one of the limit's figures; see quorate limit set --help")
	}
	return summary + ": " + u.obstacle(t.Limit.Key), details
}

// Blockers returns the oldest tasks, up to most, that hold the slots for which t waits.
func (s *Service) Blockers(ctx context.Context, t *api.Task, most int) ([]ledger.TaskID, error) {
	name := task.LimitName{Fleet: t.FleetID, Name: t.Limit.Name}
	list, err := s.ask(ctx, usageRequest{Shard: s.r.LimitShard(name), Fleet: name.Fleet, Name: name.Name, Key: t.Limit.Key, Blockers: most})
	if len(list) == 0 {
		return nil, err
	}
	return list[0].Blockers, nil
}

// obstacle names the figure that holds up the key's tasks.
func (u *usage) obstacle(key string) string {
	full := func(count int, most uint32) bool { return most != 0 && count >= int(most) }
	window := time.Duration(u.Rule.WindowMillis) * time.Millisecond
	switch {
	case u.All.Recounting:
		return "the cluster was restored, and the slots in use are being counted"
	case u.All.PausedMillis != 0:
		return "the cluster was restored and its latest starts are unknown, so none is allowed until " + spec.TimeOf(u.All.PausedMillis).Format(time.RFC3339)
	case full(u.Key.Running, u.Rule.RunningEach):
		return fmt.Sprintf("key %q has %d of %d slots in use", key, u.Key.Running, u.Rule.RunningEach)
	case full(u.Key.Starts, u.Rule.StartsEach):
		return fmt.Sprintf("key %q has used %d of %d starts per %s", key, u.Key.Starts, u.Rule.StartsEach, window)
	case full(u.All.Running, u.Rule.Running):
		return fmt.Sprintf("%d of %d slots are in use", u.All.Running, u.Rule.Running)
	case full(u.All.Starts, u.Rule.Starts):
		return fmt.Sprintf("%d of %d starts per %s are used", u.All.Starts, u.Rule.Starts, window)
	}
	return "a slot is being granted"
}

func createHint(name task.LimitName) string {
	return "create it, for example: quorate limit set " + advice.Quote(name.Name) + advice.Flag("fleet", name.Fleet) + " --running 10"
}

// Check reports for each fleet the first missing limit that tasks wait for.
func (s *Service) Check(ctx context.Context, add route.AddCheck) {
	ctx, cancel := s.r.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	reported := map[string]bool{}
	for shard := uint32(1); shard < s.r.FoundingShards; shard++ {
		var list []usage
		if m := s.r.TaskShard(shard); m != nil {
			list = usageIn(m, "")
		} else if s.r.HasLeader(shard) {
			list, _ = s.ask(ctx, usageRequest{Shard: shard}) // other checks report a shard that does not respond
		}
		for i := range list {
			if u := &list[i]; u.missing() && u.All.Waiting > 0 && !reported[u.Name.Fleet] {
				reported[u.Name.Fleet] = true
				add.In(u.Name.Fleet)(route.LayerCoordination, "limits", route.CheckWarn, createHint(u.Name),
					"limit %s does not exist in fleet %s; tasks that wait for it: %d", u.Name.Name, u.Name.Fleet, u.All.Waiting)
			}
		}
	}
}
