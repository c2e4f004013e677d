package compliance

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// Replayer evaluates a pack against the audit log. Each shard's records must be added in order.
type Replayer struct {
	pack    *Pack
	waiting map[string]pendingRuling // rule decisions whose task's first record has not been read yet
	queue   []string                 // keys of the waiting map, oldest first
	found   Tally

	text      string               // of the pack, for Compare
	unchanged map[string]unchanged // by the name of a stored version
	unread    []pendingRuling      // actions that wait for ReadTasks
}

type pendingRuling struct {
	past Past
	then Effect
	// floor is the effect that the task had without any pack, such as an approval that its submitter asked for.
	floor               Effect
	task, packs, detail string
}

// maxPending limits the rule decisions that a replay buffers. A task's first record immediately follows the
// decision about it, unless the task was rejected.
const maxPending = 10_000

// Ranking is the pseudo pack name in audit records that explain how an agent was chosen for a lease. It
// cannot collide with a real pack, because pack names are lowercase.
const Ranking = "Ranking@1"

// NewReplayer returns a Replayer for a pack's text.
func NewReplayer(text []byte) (*Replayer, error) {
	p, err := Parse(text)
	if err != nil {
		return nil, err
	}
	return &Replayer{pack: p, waiting: map[string]pendingRuling{}, text: unixText(string(text)), unchanged: map[string]unchanged{}}, nil
}

// Add processes one record.
func (r *Replayer) Add(x *api.Record) {
	if x.TaskID == "" || x.From != "" || x.RulePack == Ranking {
		return
	}
	if _, recheck := CutRecheck(x.Detail); recheck && x.Verb == "compliance" {
		return // the action was already counted at submission
	}
	if x.Verb == "compliance" {
		a := pendingRuling{past: pastOf(x), then: strictest(x), task: x.TaskID, packs: x.RulePack, detail: x.Detail}
		a.past.Seen = ReadSeen(x.Evidence)
		if x.Code != "" {
			r.decide(&a)
			return
		}
		if _, known := r.waiting[x.TaskID]; !known {
			r.queue = append(r.queue, x.TaskID)
		}
		r.waiting[x.TaskID] = a
		for len(r.queue) > maxPending {
			r.flushOldest(r.queue[0])
		}
		return
	}
	if x.To == "" {
		return
	}
	a, ruled := r.waiting[x.TaskID]
	if !ruled {
		a = pendingRuling{past: pastOf(x), task: x.TaskID}
	}
	if a.past.Unasked = x.To != "awaiting_approval"; !a.past.Unasked && a.then == "" {
		a.then, a.floor = RequireApproval, RequireApproval
	}
	a.past.Regulations = x.RegulationRefs // the decision's record also has the rules' references
	delete(r.waiting, x.TaskID)
	r.decide(&a)
}

// flushOldest evaluates the oldest buffered rule decision without waiting for its task's first record.
func (r *Replayer) flushOldest(id string) {
	r.queue = r.queue[1:]
	if a, ok := r.waiting[id]; ok {
		delete(r.waiting, id)
		r.decide(&a)
	}
}

func pastOf(x *api.Record) Past {
	return Past{Fleet: x.FleetID, Action: x.Action, Target: x.Target, Guarantee: x.Guarantee, Classification: x.Classification, Regulations: x.RegulationRefs}
}

// strictest returns the strictest effect in a recorded rule decision.
func strictest(x *api.Record) (out Effect) {
	if x.Code != "" {
		return Refuse
	}
	for e, n := range strictness {
		if recordsEffect(x.Detail, e) && n > strictness[out] {
			out = e
		}
	}
	return out
}

// decide counts an action, or leaves it for ReadTasks if its task could decide it better than its records.
func (r *Replayer) decide(a *pendingRuling) {
	rest, _ := r.reuse(a)
	s := newSubject(a.past.Action, a.past.Target, a.past.Classification)
	if rest != nil && a.then != Refuse && len(r.unread) < maxReads && slices.ContainsFunc(rest.Rules, func(x Rule) bool { return x.Trigger.fits(s) }) {
		r.unread = append(r.unread, *a)
		return
	}
	r.count(a, nil)
}

// count adds an action to the tally. t is its task, or nil.
func (r *Replayer) count(a *pendingRuling, t *api.Task) {
	rest, now := r.reuse(a)
	if strictness[a.floor] > strictness[now.Effect] {
		now = ReplayResult{Effect: a.floor}
	}
	if rest != nil {
		x, ok := rest.replayTask(&a.past, t)
		if !ok {
			x = rest.Replay(&a.past)
		}
		if strictness[x.Effect] > strictness[now.Effect] {
			now = x
		}
	}
	would := cmp.Or(string(now.Effect), "allow")
	if now.Unknown != "" {
		would = "unknown"
	}
	r.found.Count(Difference{Then: cmp.Or(string(a.then), "allow"), Now: would, Rule: now.Rule, Unknown: now.Unknown}, a.past.Action+":"+a.past.Target, a.task)
}

func (r *Replayer) flush() {
	for len(r.queue) > 0 {
		r.flushOldest(r.queue[0])
	}
}

// Differences returns the results, in the order of [Tally.List]. Actions whose tasks [Replayer.ReadTasks] has not
// read are decided from their records.
func (r *Replayer) Differences() []Difference {
	for r.flush(); len(r.unread) > 0; r.unread = r.unread[1:] {
		r.count(&r.unread[0], nil)
	}
	return r.found.List()
}
