package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

type entryQuery struct {
	Capability string `query:"capability"`
	Status     string `query:"status"`
	Limit      int    `query:"limit"`
	Cursor     string `query:"cursor"`
}

// registryTable returns the agent registry operations. Their requests and responses extend the
// Works With Agents fields.
func registryTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/registry/register", "register_entry", "Register an agent's public key and capabilities.", Work, func(ctx context.Context, in struct{ Body api.NewEntry }) (api.Entry, error) {
			return b.RegisterEntry(ctx, in.Body)
		}),
		row("GET", "/v1/registry", "list_entries", "List agents with their identities and their declared, available and authorised capabilities.", Look,
			func(ctx context.Context, q entryQuery) (api.EntryPage, error) {
				return b.Entries(ctx, api.EntryFilter(q))
			}),
		row("GET", "/v1/registry/{id}", "get_entry", "Get an agent's registry entry.", Look, func(ctx context.Context, in taskID) (api.Entry, error) { return b.Entry(ctx, in.ID) }),
		row("PATCH", "/v1/registry/{id}/capabilities", "declare_capabilities", "Replace an agent's declared capabilities.", Work, func(ctx context.Context, in ofTask[api.CapabilityChange]) (api.Entry, error) {
			return b.DeclareCapabilities(withActor(ctx, in.Body.By), in.ID, in.Body)
		}),
		row("PUT", "/v1/registry/{id}/permit", "permit_capabilities", "Limit an agent to the given capabilities, regardless of those it declares.", Operate, func(ctx context.Context, in ofTask[api.CapabilityChange]) (api.Entry, error) {
			return b.PermitCapabilities(withActor(ctx, in.Body.By), in.ID, in.Body, false)
		}),
		row("DELETE", "/v1/registry/{id}/permit", "remove_permit", "Remove the limit on an agent's capabilities.", Operate, func(ctx context.Context, in taskID) (api.Entry, error) {
			return b.PermitCapabilities(ctx, in.ID, api.CapabilityChange{}, true)
		}),
	}
}
