package schedule

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
)

// definition is a stored schedule. It may only gain fields. Its times are Unix seconds.
type definition struct {
	timing
	Task       api.TaskSpec `json:"task"` // without the fleet
	Overlap    string       `json:"overlap"`
	Missed     string       `json:"missed"`
	Author     author       `json:"author"`
	Submitter  string       `json:"submitter,omitempty"`  // the last author who changed Task
	Provenance []byte       `json:"provenance,omitempty"` // of its tasks

	Paused        bool         `json:"paused,omitempty"`
	PausedByAdmin bool         `json:"paused_by_admin,omitempty"`
	PausedLevel   ledger.Level `json:"paused_level,omitempty"`
	Resumed       int64        `json:"resumed,omitempty"`

	Generation uint64  `json:"generation"` // random; distinguishes it from deleted schedules of the same name
	Cluster    string  `json:"cluster"`    // ID of the cluster in which it was created
	Created    int64   `json:"created"`
	Replaced   *timing `json:"replaced,omitempty"` // the timing before the last change

	// Of the times that a restore skipped, a person has dealt with all up to Reviewed and with those in Triggered.
	Reviewed  int64   `json:"reviewed,omitempty"`  // from format 8
	Triggered []int64 `json:"triggered,omitempty"` // from format 8
}

// timing determines a schedule's times.
type timing struct {
	Cron  string `json:"cron"`
	Zone  string `json:"zone"`
	Since int64  `json:"since"` // when the expression and zone were set
}

// author is the caller that last changed a schedule's settings.
type author struct {
	Name   string `json:"name,omitempty"`
	Known  string `json:"known,omitempty"`
	Fleet  string `json:"fleet,omitempty"`
	Admin  bool   `json:"admin,omitempty"`
	Shared bool   `json:"shared,omitempty"` // an agent token without a fleet, which loses access when the fleet is closed

	level ledger.Level // of a request's caller; not stored
}

// submitter is the identity with which a schedule submits its tasks.
type submitter struct {
	author
	provenance string
}

func (d *definition) submitter() submitter {
	by := submitter{d.Author, string(d.Provenance)}
	by.Name = cmp.Or(d.Submitter, by.Name)
	return by
}

func (t *timing) parse() (*cron.Times, *time.Location, *api.Error) {
	zone, err := cron.Zone(t.Zone)
	if err != nil {
		return nil, nil, problem.InvalidSchedule.Errorf("zone: %v", err).WithHint("use a name such as Europe/Berlin, America/New_York or UTC")
	}
	times, err := cron.Parse(t.Cron, zone, t.Since)
	if err != nil {
		return nil, nil, problem.InvalidSchedule.Errorf("cron %q: %v", t.Cron, err).
			WithHint(`write minute, hour, day of month, month and day of week, as in "30 2 * * mon-fri"; or use @hourly, @daily or "@every 90s"`)
	}
	return times, zone, nil
}

// newDefinition validates a request, apart from the ordinary fields of its task, and fills in the defaults.
func newDefinition(in *api.Schedule) (d definition, e *api.Error) {
	d = definition{timing: timing{Cron: strings.Join(strings.Fields(in.Cron), " "), Zone: cmp.Or(in.Zone, "UTC")},
		Task: in.Task, Overlap: cmp.Or(in.Overlap, api.OverlapSkip), Missed: cmp.Or(in.Missed, api.MissedLast)}
	d.Task.FleetID = ""
	invalid := problem.InvalidSchedule.Errorf
	for _, f := range [][2]string{{"name", in.Name}, {"fleet_id", in.FleetID}} {
		if f[1] == "" || f[1] == control.EveryFleet || len(f[1]) > control.MaxResourceNameBytes {
			return d, invalid("%s must have 1 to %d bytes, and must not be *", f[0], control.MaxResourceNameBytes).WithHint("use a name such as nightly-export")
		}
		if e := spec.CheckName(invalid, f[0], f[1]); e != nil {
			return d, e
		}
	}
	switch {
	case len(d.Cron) > api.MaxCronBytes:
		return d, invalid("cron has %d bytes; the limit is %d", len(d.Cron), api.MaxCronBytes).WithHint("use ranges and steps, such as 0-30/5")
	case d.Overlap != api.OverlapSkip && d.Overlap != api.OverlapAllow:
		return d, invalid("overlap %.80q is unknown", d.Overlap).WithHint("use skip or allow")
	case !slices.Contains([]string{api.MissedLast, api.MissedAll, api.MissedNone}, d.Missed):
		return d, invalid("missed %.80q is unknown", d.Missed).WithHint("use last, all or none")
	case in.Task.FleetID != "" && in.Task.FleetID != in.FleetID:
		return d, invalid("the task is in fleet %.80q, but the schedule is in fleet %s", in.Task.FleetID, in.FleetID).WithHint("omit the task's fleet_id")
	}
	if err := cron.CheckNew(d.Cron); err != nil {
		return d, invalid("cron %q: %v", d.Cron, err).WithHint("six fields start with seconds; from an AWS expression, remove the year and write weekdays as names")
	}
	if _, _, e := d.parse(); e != nil {
		return d, e
	}
	return d, checkRepeatable(&d.Task)
}

// checkRepeatable rejects the fields of a task that make sense only for one submission.
func checkRepeatable(t *api.TaskSpec) *api.Error {
	for _, f := range []struct {
		name, hint string
		set        bool
	}{
		{"idempotency_key", "omit it; each task gets a key from its scheduled time", t.IdempotencyKey != ""},
		{"deadline", "limit each attempt with attempt_timeout_seconds", t.Deadline != nil},
		{"not_before", "omit it; the cron expression sets the time", t.NotBefore != nil},
		{"after", "omit it", len(t.After) > 0},
		{"parent_task_id", "omit it", t.ParentTaskID != ""},
		{"creator_task_id", "omit it", t.CreatorTaskID != ""},
		{"traceparent", "omit it", t.Traceparent != ""},
		{"tracestate", "omit it", t.Tracestate != ""},
	} {
		if f.set {
			return problem.InvalidSchedule.Errorf("a scheduled task cannot have the field %s", f.name).WithHint("%s", f.hint)
		}
	}
	var members map[string]json.RawMessage
	if len(t.Context) > 0 && (json.Unmarshal(t.Context, &members) != nil || members["schedule"] != nil) {
		return problem.InvalidSchedule.Errorf("the task's context must be a JSON object without the member schedule, which receives the scheduled time").
			WithHint("pass the value in input, or in another member")
	}
	return nil
}

// sameSettings reports whether two definitions are equal in all that a request states, apart from paused.
func (d *definition) sameSettings(other *definition) bool {
	return d.Cron == other.Cron && d.Zone == other.Zone && d.Overlap == other.Overlap && d.Missed == other.Missed && d.sameTask(other)
}

func (d *definition) sameTask(other *definition) bool {
	a, errA := json.Marshal(d.Task)
	b, errB := json.Marshal(other.Task)
	return errA == nil && errB == nil && text.Same(a, b)
}

// id identifies a schedule.
type id struct {
	Fleet string `json:"fleet"`
	Name  string `json:"name"`
}

// shard returns the task shard that holds the schedule's cursor and tasks. The function must never change.
func (x id) shard(l *spec.Limits) uint32 { return l.HomeShard(x.Fleet, "schedule:"+x.Name) }

// taskAt returns the task for one scheduled time.
func (d *definition) taskAt(x id, at time.Time, l *spec.Limits) api.TaskSpec {
	return d.taskOfRun(x, at.UTC().Format(time.RFC3339), at, l)
}

// taskOfRun returns the task of the named run. Its idempotency key ends with the first number that maps the key to the
// schedule's shard, so that it is found like any other key.
func (d *definition) taskOfRun(x id, run string, at time.Time, l *spec.Limits) api.TaskSpec {
	t := d.Task
	t.FleetID = x.Fleet
	for n, shard := 0, x.shard(l); n == 0 || l.HomeShard(x.Fleet, t.IdempotencyKey) != shard; n++ {
		t.IdempotencyKey = fmt.Sprintf(ledger.ScheduleKeyPrefix+"%s:%s:%d", x.Name, run, n)
	}
	when, _ := json.Marshal(api.ScheduledTime{Name: x.Name, At: at}) // fails only after the year 9999; the task is then rejected
	rest := []byte("}")
	if own := bytes.TrimSpace(t.Context); len(own) > 0 && own[0] == '{' && bytes.TrimSpace(own[1:])[0] != '}' {
		rest = slices.Concat([]byte(","), own[1:])
	}
	t.Context = slices.Concat([]byte(`{"schedule":`), when, rest)
	return t
}

// schedule is a definition that is ready to run.
type schedule struct {
	id
	definition
	stored *control.Resource
	times  *cron.Times
	zone   *time.Location
}

func decode(x *control.Resource) (*schedule, *api.Error) {
	s := &schedule{id: id{x.Fleet, x.Name}, stored: x}
	if err := json.Unmarshal(x.JSON, &s.definition); err != nil {
		return s, problem.Internal(fmt.Errorf("schedule %q of fleet %q: %w", x.Name, x.Fleet, err))
	}
	var e *api.Error
	s.times, s.zone, e = s.parse()
	return s, e
}

func (s *schedule) local(t int64) time.Time { return time.Unix(t, 0).In(s.zone) }
