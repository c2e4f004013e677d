package wwa

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
)

// validation is a request to check an action against a regulation.
type validation struct {
	Regulation string          `json:"regulation"`
	Action     json.RawMessage `json:"action"`
}

// AdaptValidation lets the native validation, which has the published path, take YAML and the published request.
// It returns any other operation unchanged.
func AdaptValidation(table *ops.Table, o ops.Operation) ops.Operation {
	if o.Path != "/v1/compliance/validate" {
		return o
	}
	native := o.Run
	o.Run = func(ctx context.Context, r *ops.Request) (any, error) {
		body, err := r.Body()
		if err == nil {
			body, err = ops.AsJSON(body)
		}
		if err != nil {
			return nil, err
		}
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(body, &fields) // the native decoder reports the error
		if fields["regulation"] != nil && fields["task"] == nil {
			return (&adapter{table: table}).validate(ctx, r, body)
		}
		r.Body = func() ([]byte, error) { return body, nil }
		return native(ctx, r)
	}
	return o
}

// validate evaluates the rules for an action performed outside the cluster. An unnamed action is
// checked only against rules that apply to all actions.
func (f *adapter) validate(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var in validation
	if err := ops.DecodeLenient(body, &in); err != nil {
		return nil, err
	}
	if isString(in.Action) { // the action's other fields are beside it
		in.Action = body
	}
	intent, err := intentOf(in.Action)
	if err != nil {
		return nil, err
	}
	packs, err := f.read(ctx, in.Regulation)
	if err != nil {
		return nil, err
	}
	d, err := compliance.Evaluate(packs, intent)
	if err != nil {
		return nil, problem.Invalid(err.Error())
	}
	passed, says := true, []string{}
	for _, v := range d.Violations {
		passed = passed && v.Severity != compliance.Critical
		says = append(says, v.Rule+": "+v.Message)
	}
	return object{"passed": passed, "violations": says, "evidence_required": required(packs, intent), "evidence_missing": d.MissingEvidence(), "packs": d.Packs}, nil
}

func isString(v json.RawMessage) bool { return bytes.HasPrefix(v, []byte(`"`)) }

// actionFields holds the fields of an action that map to an intent. Rules read all other fields from the
// intent's context.
type actionFields struct {
	Action     json.RawMessage `json:"action"` // a name, or the object of an action document
	Verb       string          `json:"verb"`
	Event      string          `json:"event"`
	Target     string          `json:"target"`
	Agent      string          `json:"agent_id"`
	Session    string          `json:"session_id"`
	Level      string          `json:"guarantee_level"`
	Reversible bool            `json:"reversible"`
	Class      string          `json:"data_classification"`
	Parameters json.RawMessage `json:"parameters"`
	Approved   any             `json:"human_approved"`
	Compliance struct {
		Class       string   `json:"data_classification"`
		Regulations []string `json:"regulation_refs"`
		SignOff     bool     `json:"sign_off_required"`
	} `json:"compliance"`
}

// intentOf converts an action to an intent. The action is an action document, or has that document's verb, target
// and parameters at its top level.
func intentOf(action json.RawMessage) (*compliance.Intent, error) {
	var a actionFields
	if err := ops.DecodeLenient(action, &a); err != nil {
		return nil, err
	}
	var name string
	_ = json.Unmarshal(a.Action, &name) // it is absent, or an object
	verb, target, _ := strings.Cut(cmp.Or(name, a.Verb, a.Event), ":")
	in := &compliance.Intent{Action: verb, Target: cmp.Or(a.Target, target), Agent: a.Agent, Session: a.Session, Guarantee: compliance.Level(a.Level), Reversible: a.Reversible,
		Classification: cmp.Or(a.Class, a.Compliance.Class), Regulations: a.Compliance.Regulations, Input: a.Parameters, Context: action}
	if a.Compliance.SignOff {
		in.Approvers = 1
	}
	if a.Approved == true { // in the specification, this meets every trigger of a manifest
		in.Approvers = compliance.MaxApprovers
	}
	if isNull(a.Action) || isString(a.Action) {
		return in, nil
	}
	d, err := decodeAction(action)
	if err != nil {
		return nil, err
	}
	var nested struct { // published rules read action.guarantee_level
		Level string `json:"guarantee_level"`
	}
	if err := ops.DecodeLenient(a.Action, &nested); err != nil {
		return nil, err
	}
	in.Action = d.Action.Verb
	in.Target = d.Action.Target
	in.Description = d.Action.Description
	in.Input = d.Action.Parameters
	in.Fleet = d.Fleet
	in.Guarantee = compliance.Level(cmp.Or(d.Level, nested.Level))
	in.Approvers = max(in.Approvers, len(d.approvers()))
	return in, nil
}

// required returns the evidence required by the rules that match an action.
func required(packs []*compliance.Pack, in *compliance.Intent) []compliance.Proof {
	out := []compliance.Proof{}
	for _, p := range packs {
		for i := range p.Rules {
			if r := &p.Rules[i]; r.Trigger.Fits(in) {
				out = append(out, r.Published().Evidence...)
			}
		}
	}
	return out
}
