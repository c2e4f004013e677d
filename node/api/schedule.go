package api

import (
	"fmt"
	"strings"
	"time"
)

// Limits of schedules.
const (
	MaxCronBytes       = 256   // a cron expression
	MaxScheduleCatchUp = 1000  // missed times that one catch-up fires or counts
	MaxRecentFirings   = 20    // entries of [Schedule.Recent]
	MaxSkippedTimes    = 20    // entries of [SkippedTimes.Times]
	MaxScheduleTimes   = 10000 // entries of [ScheduleTimes.Times]
)

// Values of [Schedule.Overlap] and [Schedule.Missed].
const (
	OverlapSkip  = "skip"
	OverlapAllow = "allow"

	MissedLast = "last"
	MissedAll  = "all"
	MissedNone = "none"
)

// Outcomes of a [Firing].
const (
	FiringFired    = "fired"
	FiringSkipped  = "skipped"
	FiringRejected = "rejected"
)

// Reasons of a skipped [Firing].
const (
	SkipOverlap  = "overlap"  // the previous task had not finished
	SkipMissed   = "missed"   // the cluster was unavailable, or its clock jumped
	SkipPaused   = "paused"   // the schedule was paused
	SkipChanged  = "changed"  // the expression or zone was replaced before the time could fire
	SkipRestored = "restored" // the cluster that was backed up may have fired it
)

// Schedule submits a task at the times of a cron expression. A request ignores the fields from NextAt on.
type Schedule struct {
	Name    string   `json:"name,omitempty" doc:"Unique in its fleet; up to 128 bytes"`
	FleetID string   `json:"fleet_id,omitempty" doc:"The fleet of the schedule and its tasks. Default: the token's fleet, or \"default\""`
	Cron    string   `json:"cron" doc:"Five fields, six with leading seconds, or a descriptor such as @daily or @every 90s"`
	Zone    string   `json:"zone,omitempty" doc:"IANA time zone, such as Europe/Berlin; default UTC"`
	Task    TaskSpec `json:"task" doc:"The task to submit. Its context receives the member schedule, with name and at"`
	Overlap string   `json:"overlap,omitempty" enum:"skip,allow" doc:"Whether a time fires while the previous task is unfinished; default skip"`
	Missed  string   `json:"missed,omitempty" enum:"last,all,none" doc:"Which times fire late after an outage; default last"`
	Paused  *bool    `json:"paused,omitempty" doc:"If omitted, the stored value is kept"`

	NextAt    *time.Time      `json:"next_at,omitempty" doc:"The next time to fire; absent while paused. In the past while the schedule catches up"`
	Upcoming  []time.Time     `json:"upcoming,omitempty" doc:"The next five times, with the zone's offset"`
	Recent    []Firing        `json:"recent,omitempty" doc:"Up to 20 entries, newest first"`
	Counts    *ScheduleCounts `json:"counts,omitempty"`
	Author    string          `json:"author,omitempty" doc:"The caller who last changed the definition; the submitter of its tasks"`
	UpdatedAt *time.Time      `json:"updated_at,omitempty"`
	Warning   string          `json:"warning,omitempty" doc:"Why the schedule creates no tasks, or why its progress is unknown"`

	SkippedByRestore *SkippedTimes `json:"skipped_by_restore,omitempty" doc:"Absent once each such time was triggered or dismissed"`
}

// SkippedTimes are the times that a restore has skipped, because the lost cluster may have fired them.
type SkippedTimes struct {
	Count   int         `json:"count"`
	AtLeast bool        `json:"at_least,omitempty" doc:"There are more times than were counted"`
	Times   []time.Time `json:"times" doc:"The oldest 20"`
}

// String lists the times in RFC 3339 format, and counts those that are not listed.
func (s SkippedTimes) String() string {
	var list []string
	for _, t := range s.Times {
		list = append(list, t.Format(time.RFC3339))
	}
	text := strings.Join(list, ", ")
	switch more := s.Count - len(s.Times); {
	case s.AtLeast:
		text += fmt.Sprintf(" and over %d more", more)
	case more > 0:
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// ScheduleTrigger requests one run of a schedule.
type ScheduleTrigger struct {
	Name    string     `json:"name,omitempty"`
	FleetID string     `json:"fleet_id,omitempty" doc:"Default: the token's fleet, or \"default\""`
	Time    *time.Time `json:"time,omitempty" doc:"A past time of the schedule, whose run has the usual idempotency key. Default: an extra run at the present time"`
	Extra   bool       `json:"extra,omitempty" doc:"The run is an extra one, and time may be any time. A request with the same time returns the same task"`
}

// ScheduleRange selects past times of a schedule. It needs From or Skipped.
type ScheduleRange struct {
	Name    string    `path:"name"`
	FleetID string    `query:"fleet_id"`
	From    time.Time `query:"from"`    // inclusive
	To      time.Time `query:"to"`      // inclusive; zero: the present
	Skipped bool      `query:"skipped"` // only the times that a restore skipped, and that nobody has triggered or dismissed
}

// ScheduleTimes are the times that a [ScheduleRange] selects.
type ScheduleTimes struct {
	Times      []time.Time `json:"times" doc:"Oldest first. A range with more than 10,000 times is rejected"`
	Unfinished []string    `json:"unfinished,omitempty" doc:"With skipped, unless the schedule allows overlaps: the unfinished tasks of skipped times that were already triggered"`
}

// Firing is the outcome of one scheduled time, or of consecutive times that created no task for the same reason.
type Firing struct {
	At      time.Time  `json:"at" doc:"The scheduled time; the last one if there are several"`
	FirstAt *time.Time `json:"first_at,omitempty" doc:"The first of several times"`
	Count   int64      `json:"count" doc:"The number of times"`
	AtLeast bool       `json:"at_least,omitempty" doc:"There were more times than were counted"`
	Outcome string     `json:"outcome" enum:"fired,skipped,rejected"`
	TaskID  string     `json:"task_id,omitempty" doc:"The task that was created, or the unfinished task of an overlap"`
	Reason  string     `json:"reason,omitempty" doc:"If skipped: overlap, missed, paused, changed or restored. If rejected: the error code"`
	Detail  string     `json:"detail,omitempty" doc:"If rejected: the error's text"`
}

// ScheduleCounts are the numbers of a schedule's times since it was created, by outcome.
type ScheduleCounts struct {
	Fired    int64 `json:"fired"`
	Skipped  int64 `json:"skipped"`
	Rejected int64 `json:"rejected"`
}

// ScheduleRef identifies a schedule.
type ScheduleRef struct {
	Name    string `json:"name,omitempty"`
	FleetID string `json:"fleet_id,omitempty" doc:"Default: the token's fleet, or \"default\""`
}

// ScheduleFilter selects schedules; zero fields match all.
type ScheduleFilter struct {
	FleetID string `query:"fleet_id"`
	Limit   int    `query:"limit"`  // 1..[MaxPage], 0 = [DefaultPage]
	Cursor  string `query:"cursor"` // from the previous page
}

// SchedulePage is one page of schedules, ordered by fleet and name.
type SchedulePage struct {
	Schedules  []Schedule `json:"schedules"`
	NextCursor string     `json:"next_cursor,omitempty"`
}

// ScheduledTime is the member schedule in the context of a task that a schedule created.
type ScheduledTime struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"` // with the offset of the schedule's zone
}
