package wwa

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/reporting"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
)

// validation is a request to check an action against a regulation.
type validation struct {
	Regulation string          `json:"regulation"`
	Action     json.RawMessage `json:"action"`
}

// assessment is a request for compliance evidence from the audit log.
type assessment struct {
	Regulation string `json:"regulation"`
	Fleet      string `json:"fleet_id"`
	Period     string `json:"period"`
}

func (f *adapter) compliance() []ops.Operation {
	list := []ops.Operation{
		path("GET", "/compliance/packs", ops.View, func(ctx context.Context, _ *ops.Request, _ none) (any, error) { return f.packs(ctx, "") }),
		path("GET", "/compliance/applicable", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			fleet := r.Query.Get("fleet_id")
			if err := ops.ScopeObject(ctx, &fleet); err != nil {
				return nil, err
			}
			return f.packs(ctx, cmp.Or(fleet, api.DefaultFleet))
		}),
		path("GET", "/compliance/packs/{name}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			packs, err := f.read(ctx, r.Path("name"))
			if err != nil {
				return nil, err
			}
			p := packs[0]
			rules := make([]compliance.PublishedRule, len(p.Rules))
			for i := range rules {
				rules[i] = p.Rules[i].Published()
			}
			return object{"compliance_version": "1.1.0", "regulation": cmp.Or(p.Regulation, p.ID), "version": p.Version, "rules": rules}, nil
		}),
	}
	// Clients use two names for each of these endpoints.
	for _, name := range []string{"validate", "check-compliance"} {
		list = append(list, path("POST", "/compliance/"+name, ops.View, f.validate))
	}
	for _, name := range []string{"evidence", "generate-report"} {
		list = append(list, path("POST", "/compliance/"+name, ops.Audit, f.evidence))
	}
	return list
}

// packs lists the rule packs that apply to fleet, or all packs if fleet is empty.
func (f *adapter) packs(ctx context.Context, fleet string) (any, error) {
	all, err := rules.ListPacksOp.Call(ctx, f.table, ops.None{})
	names := []string{}
	for _, p := range all.Packs {
		if fleet == "" || slices.Contains(p.Fleets, fleet) {
			names = append(names, compliance.Label(p.Name))
		}
	}
	return names, err
}

// read parses the rule pack with the given name. If there is none, it treats the name as a regulation and
// parses all packs that cover it.
func (f *adapter) read(ctx context.Context, regulation string) ([]*compliance.Pack, error) {
	all, err := rules.ListPacksOp.Call(ctx, f.table, ops.None{})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, p := range all.Packs {
		if p.Name == regulation || compliance.Label(p.Name) == regulation {
			names = []string{p.Name}
			break
		}
		if compliance.Covers(p.Name, regulation) || compliance.Covers(p.Regulation, regulation) {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return nil, problem.NoPack(regulation)
	}
	var out []*compliance.Pack
	for _, name := range names {
		p, err := rules.GetPackOp.Call(ctx, f.table, name)
		if err != nil {
			return nil, err
		}
		x, err := compliance.Stored(p.Name, []byte(p.Text))
		if err != nil {
			return nil, problem.PackUnreadable(name, err)
		}
		out = append(out, x)
	}
	return out, nil
}

// actionFields holds the action fields that map to intent fields. Rules read all other fields from the
// intent's context.
type actionFields struct {
	Action     string          `json:"action"`
	Verb       string          `json:"verb"`
	Event      string          `json:"event"`
	Target     string          `json:"target"`
	Agent      string          `json:"agent_id"`
	Session    string          `json:"session_id"`
	Level      string          `json:"guarantee_level"`
	Reversible bool            `json:"reversible"`
	Class      string          `json:"data_classification"`
	Parameters json.RawMessage `json:"parameters"`
	Compliance struct {
		Class       string   `json:"data_classification"`
		Regulations []string `json:"regulation_refs"`
		SignOff     bool     `json:"sign_off_required"`
	} `json:"compliance"`
}

// validate evaluates the rules for an action performed outside the cluster. An unnamed action is
// checked only against rules that apply to all actions.
func (f *adapter) validate(ctx context.Context, _ *ops.Request, in validation) (any, error) {
	var a actionFields
	if len(in.Action) > 0 {
		if err := ops.DecodeLenient(in.Action, &a); err != nil {
			return nil, err
		}
	}
	packs, err := f.read(ctx, in.Regulation)
	if err != nil {
		return nil, err
	}
	action, target, _ := strings.Cut(cmp.Or(a.Action, a.Verb, a.Event), ":")
	intent := compliance.Intent{Action: action, Target: cmp.Or(a.Target, target), Agent: a.Agent, Session: a.Session, Guarantee: compliance.Level(a.Level), Reversible: a.Reversible,
		Classification: cmp.Or(a.Class, a.Compliance.Class), Regulations: a.Compliance.Regulations, Input: a.Parameters, Context: in.Action}
	if a.Compliance.SignOff {
		intent.Approvers = 1
	}
	d, err := compliance.Evaluate(packs, &intent)
	if err != nil {
		return nil, problem.Invalid(err.Error())
	}
	passed, says := true, []string{}
	for _, v := range d.Violations {
		passed = passed && v.Severity != compliance.Critical
		says = append(says, v.Rule+": "+v.Message)
	}
	return object{"passed": passed, "violations": says, "evidence_required": required(packs, &intent), "packs": d.Packs}, nil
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

// evidence returns the signed compliance report of one month.
func (f *adapter) evidence(ctx context.Context, _ *ops.Request, in assessment) (any, error) {
	if _, err := time.Parse("2006-01", in.Period); err != nil && in.Period != "" {
		return nil, problem.Invalid(fmt.Sprintf("period %q must be a month, such as 2026-05", in.Period))
	}
	var out bytes.Buffer
	_, err := reporting.CreateOp.Call(ctx, f.table, reporting.Input{ReportRequest: api.ReportRequest{Regulation: in.Regulation, FleetID: in.Fleet, Period: in.Period}, Evidence: true, To: &out})
	return json.RawMessage(out.Bytes()), err
}
