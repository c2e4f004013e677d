package client

import (
	"context"
	"net/url"

	"github.com/quorate/quorate/node/api"
)

// Blueprints lists verified combinations of model, harness and hardware. If all is set, it includes
// unverified ones.
func (c *Client) Blueprints(ctx context.Context, all bool) (api.BlueprintList, error) {
	q := url.Values{}
	if all {
		q.Set("all", "true")
	}
	return get[api.BlueprintList](ctx, c, requestTimeout, "/v1/blueprints", q)
}

// Blueprint returns one blueprint with its text.
func (c *Client) Blueprint(ctx context.Context, id string) (api.Blueprint, error) {
	return get[api.Blueprint](ctx, c, requestTimeout, "/v1/blueprints/"+segment(id), nil)
}

// SubmitBlueprint adds an unverified blueprint.
func (c *Client) SubmitBlueprint(ctx context.Context, content string) (out api.SubmittedBlueprint, err error) {
	err = c.call(ctx, requestTimeout, "POST", "/v1/blueprints/submit", api.NewBlueprint{Content: content}, &out)
	return out, err
}

// VerifyBlueprint records that a blueprint was tested successfully on a system.
func (c *Client) VerifyBlueprint(ctx context.Context, id, system string) (out api.Blueprint, err error) {
	return c.RecordBlueprintTrial(ctx, id, api.BlueprintTrial{System: system})
}

// RecordBlueprintTrial is like VerifyBlueprint, but can also record a task that ran the blueprint's
// checks. A run that failed is recorded too, and is not an error.
func (c *Client) RecordBlueprintTrial(ctx context.Context, id string, in api.BlueprintTrial) (out api.Blueprint, err error) {
	err = c.call(ctx, requestTimeout, "POST", "/v1/blueprints/"+segment(id)+"/verify", in, &out)
	return out, err
}

// MatchBlueprints returns the blueprints that fit a machine, and those that need more resources.
func (c *Client) MatchBlueprints(ctx context.Context, s api.BlueprintSystem) (out api.BlueprintMatch, err error) {
	err = c.call(ctx, requestTimeout, "POST", "/v1/blueprints/match", s, &out)
	return out, err
}

// RemoveBlueprint deletes a blueprint.
func (c *Client) RemoveBlueprint(ctx context.Context, id string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/blueprints/"+segment(id), nil, nil)
}
