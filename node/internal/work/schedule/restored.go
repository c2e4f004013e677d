package schedule

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	// maxRestoredSpans is the number of restores whose skipped times a schedule remembers.
	maxRestoredSpans = 8
	// maxReportedTimes is the number of a schedule's skipped times that the health check names.
	maxReportedTimes = 3
)

// span is a series of consecutive scheduled times, in Unix seconds.
type span struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// allTimes contains every scheduled time.
var allTimes = span{Last: math.MaxInt64}

func (s span) contains(t int64) bool { return s.First <= t && t <= s.Last }

// restoredSpans returns the times that restores have skipped, oldest first. It includes those of Recent, because
// a leader before format 8 stores no others.
func (p *progress) restoredSpans() []span {
	spans := p.Restored
	for _, e := range p.Recent {
		if e.Outcome != api.FiringSkipped || e.Reason != api.SkipRestored {
			continue
		}
		spans = slices.DeleteFunc(slices.Clone(spans), func(s span) bool { return s.First == e.first() })
		spans = append(spans, span{e.first(), e.At})
		slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.First, b.First) })
	}
	return spans[max(len(spans)-maxRestoredSpans, 0):]
}

// unreviewed returns the oldest times of the spans that nobody has triggered or dismissed, up to limit.
// It omits the times outside within.
func (s *schedule) unreviewed(spans []span, within span, limit int) (list []int64) {
	for _, x := range spans {
		times := s.timesWith(x.First, x.Last)
		if times == nil { // the expression has changed twice since
			continue
		}
		for t := times.Next(max(x.First-1, within.First-1, s.Reviewed)); t <= min(x.Last, within.Last) && len(list) < limit; t = times.Next(t) {
			if !slices.Contains(s.Triggered, t) {
				list = append(list, t)
			}
		}
	}
	return list
}

// describeSkipped counts the unreviewed times and names the oldest. It returns nil if there are none.
func (s *schedule) describeSkipped(spans []span, named int) *api.SkippedTimes {
	list := s.unreviewed(spans, allTimes, api.MaxScheduleCatchUp+1)
	if len(list) == 0 {
		return nil
	}
	out := &api.SkippedTimes{Count: min(len(list), api.MaxScheduleCatchUp), AtLeast: len(list) > api.MaxScheduleCatchUp}
	for _, t := range list[:min(len(list), named)] {
		out.Times = append(out.Times, s.local(t))
	}
	return out
}

// restoredHere returns the schedules of a local replica whose times a restore has skipped.
func restoredHere(m *route.TaskMachine) (list []storedCursor) {
	var cursors []*task.ScheduleCursor
	m.View(func(t *task.Tasks) { cursors = t.ScheduleCursors() })
	for _, c := range cursors {
		if !bytes.Contains(c.State, []byte(api.SkipRestored)) { // most cursors need no decoding
			continue
		}
		p, _ := readProgress(c) // on error, it has no spans
		if spans := p.restoredSpans(); len(spans) > 0 {
			list = append(list, storedCursor{Schedule: id{c.Fleet, c.Name}, Restored: spans})
		}
	}
	return list
}

// checkRestored warns about the schedules with unreviewed times, and reports whether there are any. It is silent before
// format 8, in which nothing could end the warning.
func (s *Service) checkRestored(ctx context.Context, visible []*control.Resource, requests []cursorsRequest, add route.AddCheck) bool {
	if s.FormatOf(spec.ControlShard) < ledger.Format8 {
		return false
	}
	byShard := make([][]storedCursor, len(requests))
	var group contain.Group
	for i, q := range requests {
		group.Go(func() { // Check reports the shards that do not respond
			byShard[i], _ = route.Read(ctx, s.Router, q.Shard, route.MethodScheduleCursors, cursorsRequest{Shard: q.Shard, Restored: true}, s.cursorsHere)
		})
	}
	group.Wait()
	spans := map[id][]span{}
	for _, c := range slices.Concat(byShard...) {
		spans[c.Schedule] = c.Restored
	}
	byFleet := map[string][]*schedule{}
	for _, x := range visible {
		if spans[id{x.Fleet, x.Name}] == nil {
			continue
		}
		if one, e := decode(x); e == nil && len(one.unreviewed(spans[one.id], allTimes, 1)) > 0 {
			byFleet[x.Fleet] = append(byFleet[x.Fleet], one)
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(byFleet)) {
		list, text := byFleet[fleet], ""
		for _, one := range list[:min(len(list), maxReported)] {
			text += fmt.Sprintf("; %s in fleet %s: %v", one.Name, fleet, one.describeSkipped(spans[one.id], maxReportedTimes))
		}
		first := list[0]
		name := advice.Quote(first.Name) + advice.Flag("fleet", fleet)
		// The hint fills in no time, because pasting it would repeat an effect that has no verifier. --skipped asks first.
		hint := fmt.Sprintf("check which of them the lost cluster ran; quorate schedule trigger %s --time TIME runs a time; "+
			"quorate schedule trigger %[1]s --skipped runs them all; run quorate schedule dismiss %[1]s for the rest", name)
		add.In(fleet)(route.LayerCoordination, "schedules", route.CheckWarn, hint, "a restore skipped times of %d of %d schedules%s", len(list), len(visible), text)
	}
	return len(byFleet) > 0
}
