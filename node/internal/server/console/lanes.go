package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// thread is a task's timeline, with one lane per lease holder. The first lane shows the periods in which no
// agent held the task.
type thread struct {
	Lanes  []string
	Parts  []stretch
	Turns  []turn
	Ticks  []tick
	Steps  bool // draw all phases with equal width
	Height int

	position func(time.Time) float64 // converts a time to an x coordinate
}

// stretch is a bar in a lane.
type stretch struct {
	bar
	Lane     int
	Label    string // empty if the label does not fit
	from, to time.Time
}

// End returns the position of the bar's right edge.
func (b bar) End() float64 { return b.X + b.W }

// turn is a connector between two lanes.
type turn struct {
	Kind     string // give, fell, stole, hand
	X        float64
	From, To int // lane indexes
}

type tick struct {
	X    float64
	Says string
}

// laneHeight is the height of a lane in pixels.
const laneHeight = 46

// Y returns the vertical center of a lane's bars.
func (t thread) Y(lane int) float64 { return float64(lane)*laneHeight + 29.5 }

// Top returns the y coordinate of a bar's top edge.
func (t thread) Top(s stretch) float64 { return t.Y(s.Lane) - t.Thick(s)/2 }

// Thick returns the height of a bar.
func (t thread) Thick(s stretch) float64 {
	switch s.Kind {
	case "wait", "back":
		return 1.5
	case "bad":
		return 23
	}
	return 14
}

// Above returns the y coordinate of a bar's label.
func (t thread) Above(s stretch) float64 { return t.Y(s.Lane) - 13.5 }

// Foot returns the y coordinate at which the lanes end.
func (t thread) Foot() int { return t.Height - 16 }

// Below returns the y coordinate of the time labels.
func (t thread) Below() int { return t.Height - 3 }

// maxLanes limits the lanes in a timeline. Further holders share the last lane.
const maxLanes = 12

// threadOf builds a timeline from a task and its audit records. Its scale also covers the further times.
func threadOf(t *api.Task, records []api.Record, now time.Time, steps bool, further ...time.Time) thread {
	d := drawing{thread: thread{Lanes: []string{""}, Steps: steps}, at: t.CreatedAt, kind: "wait"}
	if t.ApproversNeeded > 0 {
		d.kind = "ask"
	}
	for _, r := range records {
		d.take(r)
	}
	end := now
	if t.CompletedAt != nil && !slices.Contains(openStates, t.State) {
		end = *t.CompletedAt
	}
	switch {
	case t.AssignedAt != nil && (t.State == "assigned" || t.State == "running"):
		d.held(t.AgentID, *t.AssignedAt, t.StartedAt, end, t.StolenFrom)
	case t.State == "awaiting_approval":
		d.kind = "ask"
		d.until(end)
	case t.Suspended && d.kind != "back": // the caller may not read the records
		d.until(t.UpdatedAt)
		d.to(0, "back", "give")
		d.until(end)
	case slices.Contains(openStates, t.State):
		d.until(end)
	}
	d.place(further)
	return d.thread
}

// drawing builds a thread one record at a time.
type drawing struct {
	thread
	turnTimes []time.Time
	lane      int
	kind      string // kind of the current bar; empty after the task has finished
	at        time.Time
}

func (d *drawing) laneOf(agent string) int {
	i := slices.Index(d.Lanes, agent)
	if i >= 0 {
		return i
	}
	if len(d.Lanes) < maxLanes {
		d.Lanes = append(d.Lanes, agent)
	}
	return len(d.Lanes) - 1
}

// until extends the timeline to t with a bar of the current kind.
func (d *drawing) until(t time.Time) {
	if t.Before(d.at) {
		return
	}
	if t.After(d.at) && d.kind != "" {
		d.Parts = append(d.Parts, stretch{bar: bar{Kind: d.kind}, Lane: d.lane, from: d.at, to: t})
	}
	d.at = t
}

// to switches the drawing to a new lane or a new kind of bar.
func (d *drawing) to(lane int, kind, how string) {
	if lane != d.lane {
		d.Turns = append(d.Turns, turn{Kind: how, From: d.lane, To: lane})
		d.turnTimes = append(d.turnTimes, d.at)
	}
	d.lane, d.kind = lane, kind
}

// held draws a lease that has no audit record of its own, from assignment to end.
func (d *drawing) held(agent string, assigned time.Time, started *time.Time, end time.Time, from string) {
	lane := d.laneOf(agent)
	if lane != d.lane {
		d.until(assigned)
		how := "give"
		if from != "" {
			how = "stole"
		}
		d.to(lane, "held", how)
	}
	if started != nil && !started.IsZero() {
		d.until(*started)
		d.kind = "run"
	}
	d.until(end)
}

// take adds an audit record to the timeline.
func (d *drawing) take(r api.Record) {
	if !r.AssignedAt.IsZero() && r.AgentID != "" {
		d.held(r.AgentID, r.AssignedAt, &r.StartedAt, r.Time, r.StolenFrom)
	}
	if (isStepRecord(r) || r.Verb == "suspend") && r.AgentID != "" && d.lane != d.laneOf(r.AgentID) { // the first trace of a lease
		d.until(cmp.Or(r.StartedAt, r.Time))
		d.to(d.laneOf(r.AgentID), "run", "give")
	}
	if r.To == "" || r.Verb == "refused" || isStepRecord(r) {
		return
	}
	d.until(r.Time)
	switch r.To {
	case "awaiting_approval":
		d.to(0, "ask", "give")
	case "ready", "submitted":
		if r.Verb == "fail" || r.Verb == "expire" {
			d.Parts = append(d.Parts, stretch{bar: bar{Kind: "bad"}, Lane: d.lane, from: r.Time, to: r.Time})
			d.to(0, "back", "fell")
			return
		}
		if r.Verb == "suspend" && r.To == "submitted" {
			d.to(0, "back", "give")
			return
		}
		d.to(0, "wait", "give")
	case "running", "assigned":
		how := "give"
		if r.Verb == "handoff_accepted" {
			how = "hand"
		} else if r.Verb == "stolen" {
			how = "stole"
		}
		if r.AgentID != "" {
			d.to(d.laneOf(r.AgentID), "run", how)
		}
	case "unknown":
		d.kind = "doubt"
	case "rolling_back":
		d.kind = "undo"
	case "failed", "timed_out":
		d.Parts = append(d.Parts, stretch{bar: bar{Kind: "bad"}, Lane: d.lane, from: r.Time, to: r.Time})
		d.kind = ""
	case "completed", "cancelled", "rolled_back":
		d.kind = ""
	}
}

// labels maps each kind of bar to its label.
var labels = map[string]string{"ask": "approval", "held": "assigned", "run": "running", "doubt": "in doubt", "undo": "rolling back"}

// charWidth is the approximate width of a character, as a percentage of the timeline.
const charWidth = .6

// place converts times into x coordinates.
func (d *drawing) place(times []time.Time) {
	for _, p := range d.Parts {
		times = append(times, p.from, p.to)
	}
	slices.SortFunc(times, time.Time.Compare)
	times = slices.CompactFunc(times, time.Time.Equal)
	d.Height = len(d.Lanes)*laneHeight + 20
	d.position = func(time.Time) float64 { return 0 }
	if len(times) < 2 {
		return
	}
	a := axis{times[0], times[len(times)-1]}
	at := a.at
	if d.Steps {
		at = func(t time.Time) float64 {
			i, _ := slices.BinarySearchFunc(times, t, time.Time.Compare)
			return min(float64(i)/float64(len(times)-1)*100, 100)
		}
	}
	d.position = at
	free := map[int]float64{} // earliest position of each lane's next label
	for i := range d.Parts {
		p := &d.Parts[i]
		p.X = at(p.from)
		p.W = max(at(p.to)-p.X, .15)
		says := labels[p.Kind]
		if end := p.X + float64(len(says)+1)*charWidth; says != "" && p.X >= free[p.Lane] && end <= 100 {
			p.Label, free[p.Lane] = says, end
		}
	}
	for i := range d.Turns {
		d.Turns[i].X = at(d.turnTimes[i])
	}
	const ticks = 5
	for i := range ticks {
		t := a.From.Add(a.To.Sub(a.From) * time.Duration(2*i+1) / (2 * ticks))
		if d.Steps {
			t = times[i*(len(times)-1)/(ticks-1)]
		}
		n, x, says := len(d.Ticks), at(t), a.Says(t)
		if n == 0 || x-d.Ticks[n-1].X > 8 && says != d.Ticks[n-1].Says { // in a short timeline, several ticks fall in the same second
			d.Ticks = append(d.Ticks, tick{x, says})
		}
	}
}
