package console

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/limit"
	"github.com/quorate/quorate/node/internal/work/schedule"
)

// limitsShown limits the rows of the list of limits. Those with waiting tasks come first.
const limitsShown = 200

type scheduleList struct {
	Rows       []scheduleRow
	Err        *api.Error
	Next       string
	Paused     int
	Failing    int
	Limits     []api.Limit
	MoreLimits int
	LimitsErr  *api.Error
}

// scheduleRow is a schedule with its state and its recent outcomes.
type scheduleRow struct {
	api.Schedule
	Word, Stroke string
	Life         life // one bar per entry, oldest first
}

// firingStrokes maps the outcome of a firing to its CSS class.
var firingStrokes = map[string]string{api.FiringFired: "run", api.FiringSkipped: "back", api.FiringRejected: "bad"}

func scheduleRowOf(s api.Schedule) scheduleRow {
	r := scheduleRow{Schedule: s, Word: "active", Stroke: "run"}
	switch {
	case s.Paused != nil && *s.Paused:
		r.Word, r.Stroke = "paused", "back"
	case s.Counts == nil:
		r.Word, r.Stroke = "unknown", "doubt"
	case s.Warning != "":
		r.Word, r.Stroke = "failing", "bad"
	}
	const slot = 100.0 / api.MaxRecentFirings
	for i, f := range s.Recent {
		r.Life.Bars = append(r.Life.Bars, bar{firingStrokes[f.Outcome], float64(len(s.Recent)-1-i) * slot, slot * .7})
	}
	if n := s.Counts; n != nil {
		r.Life.Says = grouped(int(n.Fired)) + " fired, " + grouped(int(n.Skipped)) + " skipped, " + grouped(int(n.Rejected)) + " rejected"
	}
	return r
}

// Link returns the URL of the schedule's page.
func (r scheduleRow) Link() string { return scheduleLink(r.FleetID, r.Name) }

func scheduleLink(fleet, name string) string {
	return link("schedules/"+url.PathEscape(name), "fleet", fleet)
}

// schedules lists the cron schedules and the concurrency and rate limits.
func (v *visit) schedules() (*page, error) {
	var l scheduleList
	p, e := load(v, schedule.ListOp, api.ScheduleFilter{FleetID: v.who.Fleet, Cursor: v.r.URL.Query().Get("cursor")})
	if l.Err = e; p.NextCursor != "" {
		l.Next = link("schedules", "cursor", p.NextCursor)
	}
	for _, s := range p.Schedules {
		r := scheduleRowOf(s)
		if l.Rows = append(l.Rows, r); r.Word == "paused" {
			l.Paused++
		} else if r.Word == "failing" {
			l.Failing++
		}
	}
	limits, e := load(v, limit.ListOp, api.LimitFilter{FleetID: v.who.Fleet})
	waiting := func(x api.Limit) int {
		if x.Usage == nil {
			return 0
		}
		return x.Usage.Waiting
	}
	slices.SortStableFunc(limits.Limits, func(a, b api.Limit) int { return min(waiting(b), 1) - min(waiting(a), 1) })
	l.Limits, l.MoreLimits, l.LimitsErr = limits.Limits[:min(len(limits.Limits), limitsShown)], max(len(limits.Limits)-limitsShown, 0), e
	return &page{Name: "schedules", View: "schedules", Title: "Schedules and limits", Body: l}, nil
}

// schedule shows one schedule with its next and recent firings.
func (v *visit) schedule() (*page, error) {
	s, err := schedule.GetOp.Call(v.ctx, v.table, schedule.Named{Name: v.r.PathValue("id"), FleetID: v.r.URL.Query().Get("fleet")})
	if err != nil {
		return nil, err
	}
	return &page{Name: "schedule", View: "schedules", Title: "Schedule " + cut(s.Name, 80), Body: scheduleRowOf(s)}, nil
}

// skipReasons explains why a time was skipped.
var skipReasons = map[string]string{api.SkipOverlap: "was still unfinished", api.SkipMissed: "the cluster was unavailable, or its clock jumped",
	api.SkipPaused: "the schedule was paused", api.SkipChanged: "the schedule was changed", api.SkipRestored: "the cluster was restored, and the old one may have fired it"}

// allowance describes what a limit allows.
func allowance(l api.Limit) string {
	var parts []string
	per := " per " + time.Duration(l.PerSeconds*float64(time.Second)).String()
	per = strings.Replace(strings.Replace(per, "m0s", "m", 1), "h0m", "h", 1)
	for _, x := range []struct {
		n    int
		what string
	}{{l.Running, " at once"}, {l.RunningEach, " at once per key"}, {l.Starts, " starts" + per}, {l.StartsEach, " starts" + per + " per key"}} {
		if x.n > 0 {
			parts = append(parts, grouped(x.n)+x.what)
		}
	}
	if l.Unfinished {
		parts = append(parts, "counting unfinished tasks")
	}
	return strings.Join(parts, ", ")
}

// Scheduled returns the schedule and time that created the task, or nil.
func (x taskPage) Scheduled() *api.ScheduledTime { return schedule.OriginOf(x.Task) }
