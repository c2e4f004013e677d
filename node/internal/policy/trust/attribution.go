package trust

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

const (
	maxWaiting  = 1 << 16 // tasks with waiting or charged failures, and incidents; beyond this, all are forgotten
	established = 8       // good results after which a run of failures is taken for an outage
)

// failure is the latest failed attempt of a standing at a task that has not ended.
type failure struct {
	agent    *record
	standing *standing
	kind     control.ResultKind
	held     bool // it held the task, instead of writing a part of the result
	run      *run
	incident *incident
}

// incident counts the failures at one action of a fleet since anyone last succeeded at it.
type incident struct {
	tasks  int
	first  *standing
	shared bool
}

type incidentKey struct{ fleet, action string }

type chargeKey struct {
	task            ledger.TaskID
	holder, version string
}

func actionOf(capability string) string {
	action, _, _ := strings.Cut(capability, ":")
	return action
}

// authors appends the agent of an event and its coauthors, one for each standing. The agents of children with other
// capabilities are left out, because their own tasks count for them.
func (t *Tallies) authors(list []*record, e *task.Event, r *record) []*record {
	list = append(list, r)
	if e.Coauthors == "" {
		return list
	}
	covers := func(c control.CapabilitySpec) bool {
		return sched.Matches([]string{c.Action + ":" + c.Target}, e.Capability)
	}
	for id := range strings.SplitSeq(e.Coauthors, "\x00") {
		x := t.agent(id)
		if x == nil || slices.ContainsFunc(list, func(a *record) bool { return a.standing.is(x.standing) }) {
			continue
		}
		if slices.ContainsFunc(x.capabilities, covers) || x.standing.record(e.Millis).seriesFor(e.Capability, true).all.Total() > 0 {
			list = append(list, x)
		}
	}
	return list
}

// submitted reports whether an agent, its token or another agent of its deployment submitted a task.
func (t *Tallies) submitted(submitter string, r *record) bool {
	by := t.mu.agents[submitter]
	return submitter != "" && (submitter == r.token || by != nil && by.standing.holder == r.standing.holder)
}

// discountOwn drops the pending evidence of the tasks that a newly registered agent submitted itself. Shards apply
// their logs independently, so a result can precede the registration that names the agent's token and deployment.
func (t *Tallies) discountOwn(r *record) {
	for _, log := range t.mu.shards {
		for i := range log.pending {
			if a := &log.pending[i]; a.agent == r && t.submitted(a.of.submitter, r) {
				a.kind = noResult
			}
		}
	}
}

func (t *Tallies) loadTokens(c *control.Control) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.tokens = map[string]control.Token{}
	for _, token := range c.Tokens() {
		if spec.SubmitsAsAgent(token.Roles) {
			t.mu.tokens[token.Name] = token
		}
	}
}

// foreignGate reports whether a refused result had to pass a gate written by an agent token that may not run r.
func (t *Tallies) foreignGate(e *task.Event, r *record) bool {
	name := e.Submitter
	if by := t.mu.agents[name]; by != nil {
		name = cmp.Or(by.token, name)
	}
	token, ok := t.mu.tokens[name]
	var g api.Gate
	if !ok || e.Rejection == nil || json.Unmarshal(e.Rejection.Gate, &g) != nil {
		return false
	}
	inFleet := token.Fleet == "" || strings.HasPrefix(r.standing.holder.Agent, token.Fleet+"/")
	mayRun := inFleet && api.Caller{Agents: token.Agents}.SpeaksFor(r.Agent)
	return !mayRun && (len(g.Schema) > 0 || g.Expression != "" || g.Check != nil)
}

// evidence returns a result of an agent as an attempt that changes no count.
func (t *Tallies) evidence(e *task.Event, r *record, s *standing, kind control.ResultKind) attempt {
	if (kind.Amends() || e.Verdict != nil) && e.Millis < r.joined { // an earlier version may have given the answer
		i := slices.IndexFunc(s.holder.Evidence, func(x control.Evidence) bool { // its FirstMillis may be from a faster shard
			return x.Capability == e.Capability && slices.ContainsFunc(x.Recent, func(y control.RecentResult) bool { return y.Millis == e.Millis })
		})
		if i < 0 && e.Evaluation {
			i = evaluationAt(s.holder.Evidence, e.Capability, e.Millis)
		}
		if i < 0 {
			i = control.AuthorOf(s.holder.Evidence, e.Capability, "", control.RecentResult{Millis: e.Millis})
		}
		if i >= 0 {
			s = &standing{holder: s.holder, version: s.holder.Evidence[i].Version}
		}
	}
	kind = t.resultOf(e, r, s, kind)
	switch {
	case kind == control.ResultGood && t.startsProduction(e, s):
		kind = control.ResultFirstLive
	case t.mu.format >= ledger.Format4:
	case kind == control.ResultJudged:
		kind = control.ResultWrong
	case kind == control.ResultRejected || kind == control.ResultDeclined:
		kind = control.ResultBad
	}
	kind = t.withEvaluationFlag(e, s, kind)
	of := r.subjectOf(e.Capability, s)
	if s.version == "" && kind != noResult && e.Submitter != "" {
		of = &subject{e.Capability, s, e.Submitter}
	}
	return attempt{e.Index, e.Millis, r, of, uncounted, kind, 1}
}

// credit counts a completion or a verdict for its agent, and adds it to the evidence of the authors.
func (t *Tallies) credit(log *shardLog, e *task.Event, r *record, o outcome) {
	var buf [4]*record
	for _, x := range t.authors(buf[:0], e, r) {
		a := t.evidence(e, x, x.standing, resultKinds[o])
		if x == r && !t.otherSet(e, a.of.standing) {
			a.outcome = o
		}
		if a.outcome != uncounted || a.kind != noResult {
			log.add(a)
		}
		key := chargeKey{e.ID, x.standing.holder.Agent, x.standing.version}
		if old := t.mu.charged[key]; old.Kind == control.ResultBad && t.mu.format >= ledger.Format4 {
			log.add(attempt{e.Index, old.Millis, x, a.of, uncounted, control.ResultRetried, 1})
			delete(t.mu.charged, key)
		}
		if list := t.mu.waiting[e.ID]; list != nil {
			t.mu.waiting[e.ID] = slices.DeleteFunc(list, func(f failure) bool { return f.standing.is(x.standing) })
		}
	}
}

func (t *Tallies) failureOf(task ledger.TaskID, r *record) int {
	return slices.IndexFunc(t.mu.waiting[task], func(f failure) bool { return f.standing.is(r.standing) })
}

// blameSteps charges a refused result to the other versions whose steps r had to replay, and reports whether there
// are any. It is a failure and not a wrong answer, because the fault may as well be in the code after those steps.
func (t *Tallies) blameSteps(e *task.Event, r *record) (found bool) {
	for _, id := range e.Rejection.StepAuthors {
		if x := t.agent(id); x != nil && !x.standing.is(r.standing) {
			found = true
			if t.failureOf(e.ID, x) < 0 {
				t.mu.waiting[e.ID] = append(t.mu.waiting[e.ID], failure{x, x.standing, control.ResultBad, false, nil, &incident{}})
			}
		}
	}
	return found
}

// blame records a failed attempt until its task ends.
func (t *Tallies) blame(e *task.Event, r *record) {
	if max(len(t.mu.waiting), len(t.mu.incidents)) >= maxWaiting {
		clear(t.mu.waiting)
		clear(t.mu.incidents)
	}
	if e.Rejection != nil && t.blameSteps(e, r) {
		return
	}
	kind, authors := control.ResultBad, []*record{r}
	switch e.Said {
	case task.SaidDeclined:
		kind = control.ResultDeclined
	case task.SaidRejected:
		kind, authors = control.ResultRejected, t.authors(nil, e, r)
	}
	for _, x := range authors[1:] {
		if i := t.failureOf(e.ID, x); i >= 0 && t.mu.waiting[e.ID][i].kind == kind {
			return // r had to resume from the checkpoint of a result that was refused before
		}
	}
	key := incidentKey{e.Fleet, actionOf(e.Capability)}
	in := cmp.Or(t.mu.incidents[key], &incident{first: r.standing})
	t.mu.incidents[key] = in
	in.shared = in.shared || !in.first.is(r.standing)
	if t.mu.waiting[e.ID] == nil {
		in.tasks++
	}
	for _, x := range authors {
		if i := t.failureOf(e.ID, x); i >= 0 {
			t.mu.waiting[e.ID][i].kind = kind
			continue
		}
		if x == r && (e.Settled || r.run == nil || t.now()-r.run.at > crashMillis) {
			r.fail(failedTask{e.ID, e.Capability, kind}, "", t.now())
		}
		t.mu.waiting[e.ID] = append(t.mu.waiting[e.ID], failure{x, x.standing, kind, x == r, x.standing.run, in})
	}
}

// conclude adds the failures of a task that has ended to the evidence, except those that are not the agent's fault.
func (t *Tallies) conclude(log *shardLog, e *task.Event) {
	list, holders := t.mu.waiting[e.ID], 0
	delete(t.mu.waiting, e.ID)
	for _, f := range list {
		if f.held {
			holders++
		}
	}
	if holders > 1 && e.State != ledger.StateCompleted { // nobody could do it
		return
	}
	if len(t.mu.charged) >= maxWaiting {
		clear(t.mu.charged)
	}
	for _, f := range list {
		key := chargeKey{e.ID, f.standing.holder.Agent, f.standing.version}
		good := f.standing.record(e.Millis).seriesFor(e.Capability, true).all.Good
		certified := promised(f.standing.certified, e.Capability) > 0
		switch {
		case t.mu.charged[key].N > 0, f.incident.shared && f.incident.tasks >= api.RestAfter:
			continue
		case f.kind == control.ResultBad && f.run.failing() && (certified || good >= established):
			continue // the suspension deals with it
		case f.kind == control.ResultDeclined && !certified && good == 0: // nothing shows that it accepts valid input
			f.kind = control.ResultBad
		}
		a := t.evidence(e, f.agent, f.standing, f.kind)
		t.mu.charged[key] = a.results()
		log.add(a)
	}
}
