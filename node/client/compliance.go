package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PutPack stores a compliance rule pack, given as YAML.
func (c *Client) PutPack(ctx context.Context, text, by string) (api.RulePack, error) {
	return post[api.RulePack](ctx, c, requestTimeout, "/v1/compliance/packs", api.PackText{Text: text, By: by})
}

// Packs lists the rule packs.
func (c *Client) Packs(ctx context.Context) (api.PackPage, error) {
	return get[api.PackPage](ctx, c, requestTimeout, "/v1/compliance/packs", nil)
}

// Pack returns the rule pack named ID@version, with its rules and text.
func (c *Client) Pack(ctx context.Context, name string) (api.RulePack, error) {
	return get[api.RulePack](ctx, c, requestTimeout, "/v1/compliance/packs/"+segment(name), nil)
}

// RemovePack deletes a rule pack that is not bound to any fleet.
func (c *Client) RemovePack(ctx context.Context, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/compliance/packs/"+segment(name), nil, nil)
}

// BindFleet sets the packs that a fleet's intents are checked against, in order. An empty list
// removes the binding.
func (c *Client) BindFleet(ctx context.Context, fleet string, packs []string, by string) (api.FleetPacks, error) {
	return post[api.FleetPacks](ctx, c, requestTimeout, "/v1/compliance/fleets/"+segment(fleet), api.FleetPacks{Packs: packs, By: by})
}

// Validate evaluates an intent against the rules without declaring it.
func (c *Client) Validate(ctx context.Context, r api.ComplianceRequest) (api.ComplianceDecision, error) {
	return post[api.ComplianceDecision](ctx, c, requestTimeout, "/v1/compliance/validate", r)
}
