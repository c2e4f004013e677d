package credential

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// credentialObject is a credential in a configuration file.
type credentialObject struct {
	api.Credential
	Secret string `json:"secret,omitempty"`
}

var (
	_ = ops.Manage(Ops, ops.Kind[credentialObject]{
		Name: "credential", Order: ops.OrderMiddle, Key: []string{"name"}, ReadOnly: []string{"put_by", "put_at", "problem", "holds", "warning", "advice", "built_in_prices", "unpriced_models", "price_warning"},
		List: ops.Listed("list_credentials", func(l api.CredentialList) (all []credentialObject) {
			for _, c := range l.Credentials {
				all = append(all, credentialObject{Credential: c})
			}
			return all
		}),
		Put: "put_credential", Fixed: map[string]any{"replace": true}, Remove: "remove_credential",
		Secret: "secret", StoredSecret: storedSecret, Prepare: applyPreset, Explicit: []string{"fleet_id"},
	})
	_ = ops.Manage(Ops, ops.Kind[api.Budget]{
		Name: "budget", Order: ops.OrderLast, Key: []string{"name"}, ReadOnly: []string{"put_at", "use", "warning"},
		List: ops.Listed("list_budgets", func(l api.BudgetList) []api.Budget { return l.Budgets }),
		Put:  "put_budget", Remove: "remove_budget",
	})
)

func storedSecret(ctx context.Context, t *ops.Table, c credentialObject) (string, error) {
	n, err := ops.Service[*Credentials](t)
	if err != nil {
		return "", err
	}
	x := (*n.all.Load())[c.Name]
	if x == nil {
		return "", problem.NoCredential(c.Name)
	}
	if api.CallerOf(ctx).Fleet != "" && !x.FleetManaged { // a comparison would confirm a guess
		return "", problem.ManagedByCluster("credential", c.Name)
	}
	return n.secret(x)
}

// applyPreset completes a credential that lacks a required field from its preset.
func applyPreset(c *credentialObject) error {
	if c.Origin == "" || c.Header == "" || len(c.Allow) == 0 {
		in := api.NewCredential{Preset: c.Preset, Origin: c.Origin, Header: c.Header, Allow: c.Allow, While: c.While}
		in.ApplyPreset()
		c.Origin, c.Header, c.Allow, c.While = in.Origin, in.Header, in.Allow, in.While
	}
	return nil
}
