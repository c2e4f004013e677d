package compliance

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// Replayer evaluates a pack against the audit log. Each shard's records must be added in order.
type Replayer struct {
	pack    *Pack
	waiting map[string]pendingRuling // rule decisions whose task's first record has not been read yet
	queue   []string                 // keys of the waiting map, oldest first
	found   Tally
}

type pendingRuling struct {
	past Past
	then Effect
	rec  api.Record
}

// maxPending limits the rule decisions that a replay buffers. A task's first record immediately follows the
// decision about it, unless the task was rejected.
const maxPending = 10_000

// RecheckPrefix starts a record's detail if the rules were re-evaluated just before the work started. The
// prefix is stored in the audit log and must not change.
const RecheckPrefix = "asked again: "

// Ranking is the pseudo pack name in audit records that explain how an agent was chosen for a lease. It
// cannot collide with a real pack, because pack names are lowercase.
const Ranking = "Ranking@1"

// NewReplayer returns a Replayer for a pack's text.
func NewReplayer(text []byte) (*Replayer, error) {
	p, err := Parse(text)
	if err != nil {
		return nil, err
	}
	return &Replayer{pack: p, waiting: map[string]pendingRuling{}}, nil
}

// Add processes one record.
func (r *Replayer) Add(x *api.Record) {
	if x.TaskID == "" || x.From != "" || x.RulePack == Ranking {
		return
	}
	if x.Verb == "compliance" && strings.HasPrefix(x.Detail, RecheckPrefix) {
		return // the action was already counted at submission
	}
	if x.Verb == "compliance" {
		a := pendingRuling{past: pastOf(x), then: strictest(x), rec: *x}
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
		a = pendingRuling{past: pastOf(x), rec: *x}
	}
	if a.past.Unasked = x.To != "awaiting_approval"; !a.past.Unasked && strictness[a.then] < strictness[RequireApproval] {
		a.then = RequireApproval
	}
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
		if strings.Contains(x.Detail, string(e)+": rule ") && n > strictness[out] {
			out = e
		}
	}
	return out
}

func (r *Replayer) decide(a *pendingRuling) {
	now := r.pack.Replay(&a.past)
	would := cmp.Or(string(now.Effect), "allow")
	if now.Unknown != "" {
		would = "unknown"
	}
	r.found.Count(Difference{Then: cmp.Or(string(a.then), "allow"), Now: would, Rule: now.Rule, Unknown: now.Unknown}, a.rec.Action+":"+a.rec.Target, a.rec.TaskID)
}

// Differences returns the results, in the order of [Tally.List].
func (r *Replayer) Differences() []Difference {
	for len(r.queue) > 0 {
		r.flushOldest(r.queue[0])
	}
	return r.found.List()
}
