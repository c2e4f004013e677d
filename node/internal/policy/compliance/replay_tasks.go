package compliance

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// A replay decides each action from the best source that it has:
//  1. the recorded decision, for the rules that have not changed since;
//  2. the task itself, while the cluster keeps it;
//  3. the fields that the record describes (replay.go).

// maxReads limits the tasks that one replay reads. Further actions are decided from their records.
const maxReads = 20_000

// Compare tells the replayer about the cluster's packs, with their texts. It then reuses the recorded outcome of
// each rule that is the same as in the version that decided. Call it before [Replayer.Add].
func (r *Replayer) Compare(stored []api.RulePack) {
	for _, x := range stored {
		old, err := Stored(x.Name, []byte(x.Text))
		if err != nil || old.ID != r.pack.ID {
			continue
		}
		same := unchanged{all: unixText(x.Text) == r.text}
		for i := range old.Rules {
			was := &old.Rules[i]
			if old.IsNative() && r.pack.IsNative() && slices.ContainsFunc(r.pack.Rules, func(is Rule) bool { return sameRule(was, &is) }) {
				same.rules = append(same.rules, was.ID)
			}
		}
		r.unchanged[x.Name] = same
	}
}

// unchanged describes what the replayed pack shares with a stored version.
type unchanged struct {
	all   bool
	rules []string
}

func unixText(s string) string { return strings.TrimSpace(strings.ReplaceAll(s, "\r\n", "\n")) }

func sameRule(a, b *Rule) bool {
	if a.ID != b.ID {
		return false
	}
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(x) == string(y)
}

// wholeDetailBytes is a length below which a record's detail has certainly not been cut.
const wholeDetailBytes = 1000

// reuse returns the part of the pack that must be evaluated for an action, or nil if there is none, and the
// strictest recorded outcome that still holds: of unchanged rules, and of the fleet's other packs.
func (r *Replayer) reuse(a *pendingRuling) (rest *Pack, kept ReplayResult) {
	names := strings.Split(a.packs, ",")
	i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, r.pack.ID+"@") })
	if i < 0 {
		return r.pack, kept
	}
	same := r.unchanged[names[i]]
	if same.all {
		return nil, ReplayResult{Effect: a.then}
	}
	if len(a.detail) >= wholeDetailBytes {
		same.rules = nil
	}
	for _, v := range RecordedViolations(a.detail) {
		stillHolds := v.Pack != names[i] || slices.Contains(same.rules, v.Rule)
		if stillHolds && strictness[v.Effect] > strictness[kept.Effect] {
			kept = ReplayResult{Effect: v.Effect, Rule: v.Rule}
		}
	}
	if len(same.rules) == 0 {
		return r.pack, kept
	}
	changed := *r.pack
	changed.Rules = slices.DeleteFunc(slices.Clone(changed.Rules), func(x Rule) bool { return slices.Contains(same.rules, x.ID) })
	return &changed, kept
}

// ReadTasks evaluates the pack against the tasks of the added records, as far as their records do not decide
// them. The function read must return nil for a task that is no longer kept.
func (r *Replayer) ReadTasks(ctx context.Context, read func(ctx context.Context, id string) (*api.Task, error)) error {
	r.flush()
	for ; len(r.unread) > 0; r.unread = r.unread[1:] {
		a := &r.unread[0]
		t, err := read(ctx, a.task)
		if err != nil {
			return err
		}
		r.count(a, t)
	}
	return nil
}

// replayTask evaluates the pack against a task as it was requested. ok is false if its input is gone.
func (p *Pack) replayTask(past *Past, t *api.Task) (out ReplayResult, ok bool) {
	if t == nil || t.Evicted || t.Pruned || t.Erased || t.Role != "" { // a hook is evaluated with the input of its task
		return out, false
	}
	in := Intent{Fleet: past.Fleet, Session: t.SessionID, Action: past.Action, Target: past.Target, Description: t.Description, Guarantee: past.Guarantee,
		Reversible: t.Reversible, Classification: past.Classification, Regulations: past.Regulations, Input: t.Input, Context: t.Context, Recorded: true}
	if t.SelfLeased {
		in.Agent = t.AgentID
	}
	var asked *api.Approval
	if json.Unmarshal(t.Approval, &asked) == nil && asked != nil {
		in.Approvers = max(asked.Approvers, 1)
	}
	d, err := Evaluate([]*Pack{p}, &in)
	if v := d.Decisive(); v != nil {
		out = ReplayResult{Effect: v.Effect, Rule: v.Rule}
	}
	return out, err == nil
}
