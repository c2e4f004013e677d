package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PurgeFleet disables a fleet, deletes its tasks, keys, messages, tokens, agents and settings, and removes it. Its audit
// records and costs stay, but not for a later fleet of that name. It changes nothing while a task owes an undo, or the
// fleet has a site's link. It waits for as long as the node responds.
func (c *Client) PurgeFleet(ctx context.Context, fleet string) (out api.ObjectList, err error) {
	return post[api.ObjectList](longRunning(ctx), c, requestTimeout, "/v1/fleets/"+segment(fleet)+"/purge", nil)
}

// Offboard lists or ends the tokens, schedules, webhooks and open questions that a person leaves behind.
func (c *Client) Offboard(ctx context.Context, in api.OffboardRequest) (out api.Leftovers, err error) {
	return post[api.Leftovers](longRunning(ctx), c, requestTimeout, "/v1/offboard", in)
}
