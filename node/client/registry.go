package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/quorate/quorate/node/api"
)

// RegisterEntry registers an agent with its public key and capabilities.
func (c *Client) RegisterEntry(ctx context.Context, in api.NewEntry) (api.Entry, error) {
	return post[api.Entry](ctx, c, requestTimeout, "/v1/registry/register", in)
}

// Entry returns an agent with its identity.
func (c *Client) Entry(ctx context.Context, agentID string) (api.Entry, error) {
	return get[api.Entry](ctx, c, requestTimeout, "/v1/registry/"+segment(agentID), nil)
}

// Entries lists agents with their identities.
func (c *Client) Entries(ctx context.Context, f api.EntryFilter) (api.EntryPage, error) {
	q := url.Values{}
	for name, v := range map[string]string{"capability": f.Capability, "status": f.Status, "cursor": f.Cursor} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if f.Limit != 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	return get[api.EntryPage](ctx, c, requestTimeout, "/v1/registry", q)
}

// DeclareCapabilities replaces an agent's declared capabilities.
func (c *Client) DeclareCapabilities(ctx context.Context, agentID string, in api.CapabilityChange) (out api.Entry, err error) {
	err = c.call(ctx, requestTimeout, "PATCH", "/v1/registry/"+segment(agentID)+"/capabilities", in, &out)
	return out, err
}

// PermitCapabilities restricts the capabilities for which an agent gets tasks, regardless of those
// that it declares.
func (c *Client) PermitCapabilities(ctx context.Context, agentID string, in api.CapabilityChange) (out api.Entry, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/registry/"+segment(agentID)+"/permit", in, &out)
	return out, err
}

// RemovePermit lifts the restriction set by PermitCapabilities.
func (c *Client) RemovePermit(ctx context.Context, agentID string) (out api.Entry, err error) {
	err = c.call(ctx, requestTimeout, "DELETE", "/v1/registry/"+segment(agentID)+"/permit", nil, &out)
	return out, err
}
