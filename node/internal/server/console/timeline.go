package console

import (
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

// bar is a segment of a timeline. X and W are percentages of the timeline's width.
type bar struct {
	Kind string // CSS class: wait, ask, held, run, doubt, undo, bad, back or turn
	X, W float64
}

// life is the timeline shown for a task in a task list.
type life struct {
	Says string
	Bars []bar
}

// axis is the time range shared by the timelines in a list.
type axis struct{ From, To time.Time }

// spans lists the possible lengths of an axis.
var spans = []time.Duration{2 * time.Minute, 10 * time.Minute, 30 * time.Minute, 2 * time.Hour, 6 * time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour}

// axisFor returns the shortest axis that includes the creation times of 90% of the tasks.
func axisFor(now time.Time, tasks []api.Task) axis {
	for _, d := range spans {
		within := 0
		for i := range tasks {
			if now.Sub(tasks[i].CreatedAt) <= d {
				within++
			}
		}
		if within*10 >= len(tasks)*9 {
			return axis{now.Add(-d), now}
		}
	}
	return axis{now.Add(-spans[len(spans)-1]), now}
}

// Middle returns the midpoint of the axis.
func (a axis) Middle() time.Time { return a.From.Add(a.To.Sub(a.From) / 2) }

// Says formats t with a precision that suits the length of the axis.
func (a axis) Says(t time.Time) string {
	if d := a.To.Sub(a.From); d > 24*time.Hour {
		return t.Format("2 Jan")
	} else if d < 30*time.Minute {
		return t.Format("15:04:05")
	}
	return t.Format("15:04")
}

func (a axis) at(t time.Time) float64 {
	return min(max(float64(t.Sub(a.From))/float64(a.To.Sub(a.From))*100, 0), 100)
}

// phase is one period of a task.
type phase struct {
	Kind, Says string
	From, To   time.Time
}

// phases derives a task's phases without reading its audit records. Only those records have the start times of
// finished attempts, so each finished attempt is merged with the wait before it.
func phases(t *api.Task, now time.Time) (list []phase) {
	at := t.CreatedAt
	add := func(kind, says string, to time.Time) {
		if to.After(at) {
			list = append(list, phase{kind, says, at, to})
			at = to
		}
	}
	if n := len(t.ApprovedBy); n > 0 && n >= t.ApproversNeeded {
		add("ask", "waited for approval", t.ApprovedBy[n-1].At)
	}
	switch t.State {
	case "awaiting_approval":
		add("ask", "awaiting approval", now)
	case "assigned", "running":
		if t.AssignedAt != nil {
			add("wait", "waited", *t.AssignedAt)
		}
		if t.StartedAt != nil {
			add("held", "assigned to "+t.AgentID, *t.StartedAt)
			add("run", "running", now)
		}
		add("held", "assigned to "+t.AgentID, now)
	case "unknown":
		add("run", "waited and ran", t.UpdatedAt)
		add("doubt", "in doubt", now)
	case "rolling_back":
		add("run", "waited and ran", t.UpdatedAt)
		add("undo", "rolling back", now)
	case "submitted", "ready":
		if t.Suspended {
			add("run", "waited and ran", t.UpdatedAt)
			add("back", "suspended", now)
		} else if t.Attempts > 0 {
			add("run", "waited and ran", t.UpdatedAt)
			add("back", "waiting for a retry", now)
		}
		add("wait", "waiting", now)
	default:
		end := t.UpdatedAt
		if t.CompletedAt != nil {
			end = *t.CompletedAt
		}
		if t.Epoch == 0 || t.Unstarted {
			add("wait", "waited", end) // it was never leased
		}
		add("run", "waited and ran", end)
	}
	return list
}

// lifeOf returns a task's timeline on axis a.
func lifeOf(t *api.Task, a axis) life {
	var says []string
	var l life
	for _, s := range phases(t, a.To) {
		says = append(says, s.Says+" "+span(s.To.Sub(s.From)))
		if x := a.at(s.From); s.To.After(a.From) && (s.Kind != "held" || a.at(s.To)-x > .5) {
			if s.Kind == "back" && !t.Suspended { // mark the failed attempt
				l.Bars = append(l.Bars, bar{"bad", x, 0})
			}
			l.Bars = append(l.Bars, bar{s.Kind, x, max(a.at(s.To)-x, .4)})
		}
	}
	if t.State == "failed" || t.State == "timed_out" {
		says = append(says, stateWord(t.State))
		if n := len(l.Bars); n > 0 {
			l.Bars = append(l.Bars, bar{"bad", l.Bars[n-1].X + l.Bars[n-1].W, 0})
		}
	}
	if c := courseOf(*t); c.From != "" && t.AssignedAt != nil {
		says = append(says, c.How+" "+c.From)
		l.Bars = append(l.Bars, bar{"turn", a.at(*t.AssignedAt), 0})
	}
	l.Says = plain(strings.Join(says, ", "))
	return l
}

// course summarizes a task in a list: its state label, the CSS class of its marker, and how and from which
// agent the task was transferred.
type course struct{ Word, Stroke, How, From string }

func courseOf(t api.Task) course {
	c := course{Word: stateWord(t.State), Stroke: stroke(t.State)}
	switch t.State {
	case "submitted", "ready":
		if t.Suspended {
			c.Word, c.Stroke = "suspended", "back"
		} else if t.Attempts > 0 {
			c.Word, c.Stroke = "retrying", "back"
		}
	case "assigned", "running":
		for i := range t.Handoffs {
			if h := &t.Handoffs[i]; h.State == api.HandoffAccepted && h.To == t.AgentID {
				c.Stroke, c.How, c.From = "hand", "handed off by", h.From
			}
		}
		if t.StolenFrom != "" {
			c.Stroke, c.How, c.From = "turn", "stolen from", t.StolenFrom
		}
	}
	return c
}

// holding returns the bars without the phases that wait for an agent or approval.
func (l life) holding() (bars []bar) {
	for _, b := range l.Bars {
		if b.Kind != "wait" && b.Kind != "ask" {
			bars = append(bars, b)
		}
	}
	return bars
}
