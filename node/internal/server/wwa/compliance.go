package wwa

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/reporting"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
)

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
	// Clients use three names for each of these endpoints.
	for _, name := range []string{"validate", "validate-rules", "check-compliance"} {
		list = append(list, path("POST", "/compliance/"+name, ops.View, f.validate))
	}
	for _, name := range []string{"evidence", "generate-report", "run-audit"} {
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

// evidence returns the signed compliance report of one month.
func (f *adapter) evidence(ctx context.Context, _ *ops.Request, in assessment) (any, error) {
	if _, err := time.Parse("2006-01", in.Period); err != nil && in.Period != "" {
		return nil, problem.Invalid(fmt.Sprintf("period %q must be a month, such as 2026-05", in.Period))
	}
	var out bytes.Buffer
	_, err := reporting.CreateOp.Call(ctx, f.table, reporting.Input{ReportRequest: api.ReportRequest{Regulation: in.Regulation, FleetID: in.Fleet, Period: in.Period}, Evidence: true, To: &out})
	return json.RawMessage(out.Bytes()), err
}
