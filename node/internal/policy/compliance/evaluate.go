package compliance

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/node/internal/policy/expr"
)

// Intent describes a task or action that is about to run.
type Intent struct {
	Fleet, Agent, Session string
	Action, Target        string
	Description           string
	Guarantee             string // best_effort, at_least_once or exactly_once
	Reversible            bool
	Approvers             int // approvals requested by the submitter
	Classification        string
	Regulations           []string
	Input, Context        json.RawMessage
	Recorded              bool // the decision is written to the audit log regardless of its outcome
}

// Violation describes one rule that an intent violates.
type Violation struct {
	Pack      string            `json:"pack"` // ID@version
	Rule      string            `json:"rule"`
	Reference string            `json:"regulation_ref,omitempty"`
	Severity  Severity          `json:"severity"`
	Effect    Effect            `json:"effect"`
	Message   string            `json:"message"`
	Why       string            `json:"why"`                       // the failed validation and the value found
	Evidence  map[string]string `json:"evidence_sha256,omitempty"` // field → SHA-256 of its JSON
	approvers int
	level     string
}

// Outcomes of a rule that has no effect on an intent.
const (
	Passed        = "pass"
	NotApplicable = "not_applicable" // the trigger does not match
)

// Verdict is the outcome of one rule.
type Verdict struct {
	Pack    string `json:"pack"` // ID@version
	Rule    string `json:"rule"`
	Outcome string `json:"outcome"`       // Passed, NotApplicable, or the strictest Effect of the rule's violations
	Why     string `json:"why,omitempty"` // the message of that violation
}

// Decision is the result of evaluating packs against an intent.
type Decision struct {
	Packs      []string    `json:"packs"` // packs evaluated, as ID@version
	Triggered  int         `json:"rules_triggered"`
	Refused    bool        `json:"refused"`
	Approvers  int         `json:"approvers_required"`           // minimum number of approvals
	Level      string      `json:"guarantee_required,omitempty"` // minimum guarantee level
	Free       string      `json:"auto_approved_by,omitempty"`   // the manifest that waives approval
	Violations []Violation `json:"violations"`
	Verdicts   []Verdict   `json:"verdicts"` // one per rule, in order; a violation of ClassRule precedes the pack's rules

	// Named lists the rules that name who may approve the intent, even if it requests enough approvals.
	Named []NamedApprovers `json:"named_approvers,omitempty"`

	Seen map[string]string `json:"-"` // digests of the fields that rules read, for the audit record
	// Ticket is the first ticket that a rule read, or "withheld", for the audit record.
	Ticket string `json:"-"`
	// Supplied has the state of each reference of the task and each piece of required evidence, by name.
	Supplied map[string]string `json:"-"`
	cited    []string          // the articles of all triggered rules
}

// Decisive returns the first violation with the strictest effect, or nil if there are only
// warnings. Among approval rules, the one that requires more approvers is stricter.
func (d *Decision) Decisive() *Violation {
	var out *Violation
	rank := map[Effect]int{RaiseLevel: 1, RequireApproval: 2, Refuse: 3}
	for i := range d.Violations {
		if v := &d.Violations[i]; rank[v.Effect] > 0 && (out == nil || rank[v.Effect] > rank[out.Effect] || v.Effect == out.Effect && v.approvers > out.approvers) {
			out = v
		}
	}
	return out
}

// References returns the regulation references of the intent, of all violated rules and of those that
// passed, in order and without duplicates.
func (d *Decision) References(in *Intent) []string {
	var out []string
	seen := map[string]bool{}
	add := func(ref string) {
		if ref != "" && !seen[ref] {
			seen[ref] = true
			out = append(out, ref)
		}
	}
	for _, ref := range in.Regulations {
		add(ref)
	}
	for i := range d.Violations {
		add(d.Violations[i].Reference)
	}
	for _, ref := range d.cited {
		add(ref)
	}
	return out
}

func levelRank(level string) int {
	switch level {
	case "at_least_once":
		return 1
	case "exactly_once":
		return 2
	}
	return 0
}

// Evaluate checks an intent against packs, in order. It returns an error only if the intent's JSON
// is invalid or a pack is not [Pack.Evaluable].
func Evaluate(packs []*Pack, in *Intent) (Decision, error) {
	d := Decision{Packs: []string{}, Violations: []Violation{}}
	var task map[string]any
	s := newSubject(in.Action, in.Target, in.Classification)
	for _, p := range packs {
		if !p.Evaluable() {
			return Decision{}, p.omitted
		}
		name := p.Name()
		d.Packs, d.Verdicts = append(d.Packs, name), slices.Grow(d.Verdicts, len(p.Rules))
		if v := p.checkClass(packs, s); v != nil {
			d.judge(name, ClassRule, []Violation{*v}, in)
		}
		for i := range p.Rules {
			r := &p.Rules[i]
			if !r.Trigger.fits(s) {
				d.Verdicts = append(d.Verdicts, Verdict{Pack: name, Rule: r.ID, Outcome: NotApplicable})
				continue
			}
			if task == nil {
				var err error
				if task, err = in.fields(); err != nil {
					return d, err
				}
				d.noteReferences(task)
			}
			d.noteEvidence(r, task)
			if in.Recorded {
				if d.Seen == nil {
					d.Seen = map[string]string{}
				}
				r.recordFields(task, d.Seen)
				if d.Ticket == "" || d.Ticket == withheldTicket {
					d.Ticket = cmp.Or(r.ticket(task), d.Ticket)
				}
			}
			d.cited = appendNew(d.cited, r.citation)
			d.judge(name, r.ID, r.violated(p, task, d.Seen), in)
			d.noteApprovers(p, r, task)
		}
		if p.autoApproved != nil && task != nil && p.autoApproved(task) {
			d.Free = p.Name()
		}
	}
	return d, nil
}

// judge records the violations and the verdict of a triggered rule.
func (d *Decision) judge(pack, rule string, violations []Violation, in *Intent) {
	d.Triggered++
	verdict, first := Verdict{Pack: pack, Rule: rule, Outcome: Passed}, len(d.Violations)
	for _, v := range violations {
		d.add(v, in)
	}
	for i, v := range d.Violations[first:] {
		if i == 0 || strictness[v.Effect] > strictness[Effect(verdict.Outcome)] {
			verdict.Outcome, verdict.Why = string(v.Effect), v.Message
		}
	}
	d.Verdicts = append(d.Verdicts, verdict)
}

// add records a violation and applies its effect. A rule is satisfied if the intent already has the
// required guarantee level or number of approvers.
func (d *Decision) add(v Violation, in *Intent) {
	switch v.Effect {
	case RequireApproval:
		if in.Approvers >= v.approvers {
			return
		}
		d.Approvers = max(d.Approvers, v.approvers)
	case RaiseLevel:
		if levelRank(in.Guarantee) >= levelRank(v.level) {
			return
		}
		if levelRank(v.level) > levelRank(d.Level) {
			d.Level = v.level
		}
	case Refuse:
		d.Refused = true
	}
	d.Violations = append(d.Violations, v)
}

// violated returns the rule's violations. It marks malformed fields in seen, which may be nil.
func (r *Rule) violated(p *Pack, task map[string]any, seen map[string]string) (list []Violation) {
	for i := range r.Validations {
		check := &r.Validations[i]
		f := r.holds(check, task)
		if f.ok {
			continue
		}
		v := Violation{Pack: p.Name(), Rule: r.ID, Reference: r.Reference, Severity: r.Severity, Effect: r.Effect, Message: cmp.Or(check.Message, r.Message),
			Why: f.why, Evidence: r.evidence(task), approvers: r.Approvers, level: r.Level}
		if f.malformed {
			v.Message = f.why + " (" + v.Message + ")"
			check.markMalformed(seen)
		}
		if check.effect != "" {
			v.Effect, v.approvers, v.level = check.effect, check.approvers, check.level
		}
		if list = append(list, v); !r.every {
			break
		}
	}
	return list
}

// evidence returns the digests of the rule's evidence fields. The audit record stores only these digests, so
// someone who has a value can later prove that the rule saw it without the record revealing it.
func (r *Rule) evidence(task map[string]any) map[string]string {
	if len(r.Evidence) == 0 {
		return nil
	}
	out := make(map[string]string, len(r.Evidence))
	for _, f := range r.Evidence {
		if value, ok := lookup(task, f); ok {
			b, err := json.Marshal(value) // canonical: Marshal sorts map keys
			if err != nil {
				continue
			}
			sum := sha256.Sum256(b)
			out[f] = hex.EncodeToString(sum[:])
		}
	}
	return out
}

// fields returns the task map that rules evaluate.
func (in *Intent) fields() (map[string]any, error) {
	refs := make([]any, len(in.Regulations))
	for i, s := range in.Regulations {
		refs[i] = s
	}
	task := map[string]any{
		"action": in.Action, "target": in.Target, "verb": in.Action + ":" + in.Target, "reversible": in.Reversible,
		"approvers": in.Approvers, "regulation_refs": refs, "guarantee": in.Guarantee,
	}
	if in.Recorded {
		task["recorded"] = true
	}
	for name, text := range map[string]string{"fleet_id": in.Fleet, "agent_id": in.Agent, "session_id": in.Session,
		"description": in.Description, "data_classification": in.Classification} {
		if !isEmpty(text) {
			task[name] = text
		}
	}
	for name, raw := range map[string]json.RawMessage{"input": in.Input, "context": in.Context} {
		if len(raw) == 0 {
			continue
		}
		v, err := expr.Decode(raw)
		if err != nil {
			return nil, fmt.Errorf("%s is not JSON: %w", name, err)
		}
		if expr.HasDuplicateKeys(raw, v) {
			others, _ := task[duplicateKeys].([]string)
			task[duplicateKeys] = append(others, name)
		}
		task[name] = v
	}
	inheritParameters(task)
	return task, nil
}

// WireDecision is the JSON form of a [Decision] between nodes. It adds the fields that the decision's own
// JSON omits.
type WireDecision struct {
	Decision  Decision          `json:"decision"`
	Seen      map[string]string `json:"seen"`
	Approvers []int             `json:"approvers"` // by violation
	Ticket    string            `json:"ticket,omitempty"`
	Supplied  map[string]string `json:"supplied,omitempty"`
	Cited     []string          `json:"cited,omitempty"`
}

// Wire returns the form of d that another node can decode.
func (d *Decision) Wire() WireDecision {
	w := WireDecision{Decision: *d, Seen: d.Seen, Ticket: d.Ticket, Supplied: d.Supplied, Cited: d.cited}
	for _, v := range d.Violations {
		w.Approvers = append(w.Approvers, v.approvers)
	}
	return w
}

// Decode is the inverse of [Decision.Wire].
func (w *WireDecision) Decode() Decision {
	d := w.Decision
	d.Seen = w.Seen
	d.Ticket = w.Ticket
	d.Supplied = w.Supplied
	d.cited = w.Cited
	for i := range min(len(d.Violations), len(w.Approvers)) {
		d.Violations[i].approvers = w.Approvers[i]
	}
	return d
}
