package apply

import (
	"context"
	"encoding/json"
	"reflect"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Configuration as code"}

// Operations on the configuration as a whole.
var (
	_ = ops.Declare(Ops, "apply", "POST /v1/apply", "Create, update and optionally prune fleets, rule packs, gates and other configuration. All objects are validated before the first write. If a write then fails, the response has status 200 and the field error.",
		ops.Operate, ops.InFleet("FleetID"), apply, ops.Limit(ops.Many), ops.LongPoll, ops.Decoder(decodeRequest))
	_ = ops.Declare(Ops, "export", "GET /v1/export", "List the configuration that the caller may manage, in the form that apply accepts and without secrets.",
		ops.Operate, ops.InFleet("FleetID"), export, ops.Client("ExportConfig"))
)

// Service gives the operations access to a sandbox.
type Service struct {
	// Sandbox returns services that work on a private, current copy of the control shard. The caller must call stop.
	Sandbox func(context.Context) (services []any, stop func(), err error)
}

// openSandbox returns a table of t's operations that changes nothing in the cluster.
func openSandbox(ctx context.Context, t *ops.Table) (sandbox *ops.Table, stop func(), err error) {
	s, err := ops.Service[*Service](t)
	if err != nil {
		return nil, nil, err
	}
	services, stop, err := s.Sandbox(ctx)
	if err != nil {
		return nil, nil, err
	}
	return t.WithServices(func(want reflect.Type) (any, error) {
		for _, s := range services {
			if reflect.TypeOf(s) == want {
				return s, nil
			}
		}
		return nil, nil
	}), stop, nil
}

// decodeRequest decodes a body that errors must never quote, because it holds secrets.
func decodeRequest(b []byte, into *api.ApplyRequest) error {
	if ops.DecodeStrict(b, into) != nil {
		return problem.InvalidObject.Errorf("the body is not valid JSON, or has an unknown field or a field of the wrong type").WithHint("see GET /openapi.json for the fields")
	}
	return nil
}

func apply(t *ops.Table, ctx context.Context, in api.ApplyRequest) (api.ApplyResult, error) {
	steps, err := makePlan(ctx, t, in)
	if err != nil {
		return api.ApplyResult{}, err
	}
	out := api.ApplyResult{Changes: []api.ConfigChange{}}
	for _, s := range steps {
		if s.Status == api.ChangePlanned && !in.DryRun && out.Error == nil {
			s.Status = api.ChangeApplied
			if _, err := s.write.run(ctx, t); err != nil {
				s.Status, out.Error = api.ChangeFailed, locate(s.Source, label(s.Kind, s.Name), err)
				if out.Error.Status >= 500 { // a handler can also fail after its write
					s.Status = api.ChangeUnknown
				}
			}
		}
		out.Changes = append(out.Changes, s.ConfigChange)
	}
	return out, nil
}

func export(t *ops.Table, ctx context.Context, f api.ExportFilter) (api.ConfigExport, error) {
	out := api.ConfigExport{Objects: []json.RawMessage{}}
	sandbox, stop, err := openSandbox(ctx, t) // for a consistent snapshot of all kinds
	if err != nil {
		return out, err
	}
	defer stop()
	if f.FleetID != "" {
		out.Objects = append(out.Objects, fields{{"kind", quote(scopeKind)}, {"fleets", []byte("[" + string(quote(f.FleetID)) + "]")}}.json())
	}
	for _, kind := range t.Kinds() {
		if t.Permit(ctx, kind.Put) != nil {
			continue
		}
		all, err := list(ctx, sandbox, kind, false)
		if err != nil {
			return api.ConfigExport{}, err
		}
		for _, x := range all {
			if f.FleetID == "" || x.fleet() == f.FleetID {
				out.Objects = append(out.Objects, append(fields{{"kind", quote(kind.Name)}}, x.settings...).json())
			}
		}
	}
	return out, nil
}
