package client

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// applyTimeout is the timeout of one attempt to apply configuration, which takes one write per changed object.
const applyTimeout = 2 * time.Minute

// Apply brings the cluster's configuration to the declared state. An invalid request changes nothing. If a
// write fails, Apply returns its error together with a result that has the status of each change; calling
// Apply again completes the rest.
func (c *Client) Apply(ctx context.Context, in api.ApplyRequest) (out api.ApplyResult, err error) {
	if err = c.call(ctx, applyTimeout, "POST", "/v1/apply", in, &out); err == nil && out.Error != nil {
		return out, out.Error
	}
	return out, err
}
