package schedule

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Times lists past times of a schedule. A client triggers them one by one, so a range needs no stored state.
func (s *Service) Times(ctx context.Context, in api.ScheduleRange) (out api.ScheduleTimes, _ error) {
	one, p, err := s.load(ctx, idOf(in.FleetID, in.Name))
	if err != nil {
		return out, err
	}
	within, e := spanOf(&in, s.now())
	if e != nil {
		return out, e
	}
	var list []int64
	if in.Skipped {
		list = one.unreviewed(p.restoredSpans(), within, api.MaxScheduleTimes+1)
	} else {
		for t := one.times.Next(within.First - 1); t <= within.Last && len(list) <= api.MaxScheduleTimes; t = one.times.Next(t) {
			list = append(list, t)
		}
	}
	if len(list) > api.MaxScheduleTimes {
		return out, problem.InvalidSchedule.Errorf("the range has more than %d times", api.MaxScheduleTimes).
			WithHint("split it: the first part ends at %s", one.local(list[api.MaxScheduleTimes-1]).Format(time.RFC3339))
	}
	out.Times = make([]time.Time, len(list))
	for i, t := range list {
		out.Times[i] = one.local(t)
	}
	if in.Skipped && one.Overlap != api.OverlapAllow {
		out.Unfinished, err = s.unfinishedRuns(ctx, one, p.restoredSpans())
	}
	return out, err
}

// spanOf returns the whole seconds of a range that have passed.
func spanOf(in *api.ScheduleRange, now int64) (span, *api.Error) {
	switch {
	case in.From.IsZero() && !in.Skipped:
		return span{}, problem.InvalidSchedule.Errorf("the range has no start").WithHint("set from, or select the skipped times")
	case in.From.Unix() > now:
		return span{}, problem.InvalidSchedule.Errorf("the range starts in the future, at %s", in.From.Format(time.RFC3339)).WithHint("use a past time")
	case !in.To.IsZero() && in.To.Before(in.From):
		return span{}, problem.InvalidSchedule.Errorf("the range ends at %s, before its start", in.To.Format(time.RFC3339)).WithHint("swap from and to")
	}
	within := span{First: max(in.From.Add(time.Second-1).Unix(), 1), Last: now}
	if !in.To.IsZero() {
		within.Last = min(in.To.Unix(), now)
	}
	return within, nil
}

// unfinishedRuns returns the unfinished tasks of the times in some spans. A triggered time is no longer listed as
// skipped, so a client that was interrupted needs them to avoid an overlap.
func (s *Service) unfinishedRuns(ctx context.Context, one *schedule, spans []span) (ids []string, _ error) {
	if len(spans) == 0 {
		return nil, nil
	}
	filter := api.TaskFilter{FleetID: one.Fleet, Action: one.Task.Action, Target: one.Task.Target, Newest: true, Brief: true, Limit: api.MaxPage,
		States: []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back"}}
	for {
		page, err := s.tasks.Tasks(ctx, filter)
		for i := range page.Tasks {
			at, ok := one.timeOfKey(page.Tasks[i].IdempotencyKey)
			if ok && slices.ContainsFunc(spans, func(x span) bool { return x.contains(at) }) {
				ids = append(ids, page.Tasks[i].TaskID)
			}
		}
		if err != nil || page.NextCursor == "" {
			slices.Reverse(ids)
			return ids, err
		}
		filter.Cursor = page.NextCursor
	}
}

// timeOfKey returns the time in an idempotency key that taskAt has built for this schedule.
func (s *schedule) timeOfKey(key string) (at int64, ok bool) {
	rest, ok := strings.CutPrefix(key, ledger.ScheduleKeyPrefix+s.Name+":")
	t, err := time.Parse(time.RFC3339, rest[:max(strings.LastIndex(rest, ":"), 0)])
	return t.Unix(), ok && err == nil
}
