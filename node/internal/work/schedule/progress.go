package schedule

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// clockSlack is how far, in seconds, the clock must be behind a schedule's progress to count as set back.
const clockSlack = 60

// progress is the state in a schedule's cursor. It may only gain fields. Its times are Unix seconds.
type progress struct {
	// The values of the definition, and the cluster ID, that the progress has accounted for.
	Generation uint64 `json:"generation"`
	Cluster    string `json:"cluster"`
	Since      int64  `json:"since"`
	Resumed    int64  `json:"resumed,omitempty"`

	// Every time up to Through has had its outcome. No time between HoleFrom and HoleTo has fired: the clock
	// jumped over them, or, if HoleFrom is 0, they precede the schedule. They fire if the clock returns to them.
	Through  int64 `json:"through"`
	HoleFrom int64 `json:"hole_from,omitempty"`
	HoleTo   int64 `json:"hole_to,omitempty"`
	Trimmed  int64 `json:"trimmed,omitempty"` // when the backlog of missed: all was last limited

	Task      ledger.TaskID      `json:"-"` // the newest task
	TaskID    string             `json:"task,omitempty"`
	Submitted int64              `json:"submitted,omitempty"` // when that task was created
	Rejection string             `json:"rejection,omitempty"` // why the last submission failed, if it did
	Counts    api.ScheduleCounts `json:"counts"`
	Recent    []entry            `json:"recent,omitempty"` // newest first

	Restored []span `json:"restored,omitempty"` // from format 8; read it through restoredSpans
}

// entry is the stored form of an [api.Firing]. Every firing writes the whole list, so its keys are short.
type entry struct {
	At      int64  `json:"t"`
	First   int64  `json:"f,omitempty"`
	Count   int64  `json:"n"`
	AtLeast bool   `json:"m,omitempty"`
	Outcome string `json:"o"`
	TaskID  string `json:"i,omitempty"`
	Reason  string `json:"r,omitempty"`
	Detail  string `json:"d,omitempty"`
}

// maxDetailBytes limits the encoded text of a rejection, so that a full list fits into a cursor.
const maxDetailBytes = 400

func shorten(s string) string {
	for runes := []rune(s); ; runes = runes[:len(runes)*3/4] {
		if b, _ := json.Marshal(string(runes)); len(b) <= maxDetailBytes {
			return string(runes)
		}
	}
}

func readProgress(c *task.ScheduleCursor) (p progress, e *api.Error) {
	if c.Version == 0 {
		return p, nil
	}
	err := json.Unmarshal(c.State, &p)
	if err == nil && p.TaskID != "" {
		p.Task, err = ledger.ParseTaskID(p.TaskID)
	}
	if err != nil {
		return p, problem.Internal(fmt.Errorf("the progress of schedule %q of fleet %q: %w", c.Name, c.Fleet, err))
	}
	return p, nil
}

// inHole reports whether the clock was set back to before the end of the hole.
func (p *progress) inHole(now int64) bool { return now < p.HoleTo && now < p.Through-clockSlack }

// position returns the field that holds the latest time with an outcome, as seen from now.
func (p *progress) position(now int64) *int64 {
	if p.inHole(now) {
		return &p.HoleFrom
	}
	return &p.Through
}

// continues reports whether e extends the newest entry: both created no task for the same reason, and the clock has not
// left the hole between them. A merged entry would otherwise cover the rest of the hole, whose times may still fire.
func (p *progress) continues(e entry, now int64) bool {
	if len(p.Recent) == 0 || e.Outcome == api.FiringFired {
		return false
	}
	last := p.Recent[0]
	sameCause := last.Reason == e.Reason && last.TaskID == e.TaskID
	leftHole := last.At <= p.HoleFrom && !p.inHole(now)
	return sameCause && last.At < e.At && !leftHole
}

// add records an outcome, merged with the newest entry if it continues that entry.
func (p *progress) add(e entry, now int64) {
	switch e.Outcome {
	case api.FiringFired:
		p.Counts.Fired += e.Count
	case api.FiringSkipped:
		p.Counts.Skipped += e.Count
	default:
		p.Counts.Rejected += e.Count
	}
	p.Restored = p.restoredSpans() // before an entry leaves Recent
	rest := p.Recent
	if p.continues(e, now) {
		e.First, e.Count, e.AtLeast = rest[0].first(), e.Count+rest[0].Count, e.AtLeast || rest[0].AtLeast
		rest = rest[1:]
	}
	p.Recent = slices.Concat([]entry{e}, rest[:min(len(rest), api.MaxRecentFirings-1)])
}

func (e *entry) first() int64 {
	if e.Count > 1 {
		return e.First
	}
	return e.At
}

// String describes an entry for the audit log. It omits Detail, which may quote the task.
func (e entry) String() string {
	utc := func(t int64) string { return time.Unix(t, 0).UTC().Format(time.RFC3339) }
	times := utc(e.At)
	if e.Count > 1 {
		times = fmt.Sprintf("%d times from %s to %s", e.Count, utc(e.First), times)
	}
	if e.AtLeast {
		times = "more than " + times
	}
	return fmt.Sprintf("%s %s: %s", e.Outcome, times, e.Reason)
}
