package sites

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Sites"}

// Operations on a hub's sites.
var (
	_ = ops.Declare(Ops, "add_site", "POST /v1/sites", "Add a site, with a closed fleet of the same name and a token for its link.",
		ops.Operate, ops.ClusterWide, (*Service).Add, ops.Client("AddSite"))
	ListOp = ops.Declare(Ops, "list_sites", "GET /v1/sites", "List the sites, with their last contact and their waiting and held tasks.",
		ops.View, ops.ByHandler, ops.NoInput((*Service).List), ops.Client("Sites"))
	_ = ops.Declare(Ops, "replace_site", "POST /v1/sites/{name}/replace", "Replace a site's token. The next device that connects with it takes over the site's tasks.",
		ops.Operate, ops.ClusterWide, (*Service).Replace, ops.Client("ReplaceSite"))
	_ = ops.Declare(Ops, "create_site_token", "POST /v1/sites/{name}/tokens", "Create the token of a site's next link file, and revoke the older ones now or at its first use.",
		ops.Operate, ops.ClusterWide, createToken)
	_ = ops.Declare(Ops, "remove_site", "DELETE /v1/sites/{name}", "Remove a site and revoke its token. Its fleet and tasks stay, and the effects that it holds become unknown.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Service).Remove), ops.Client("RemoveSite"))
)

// The operations of a link.
var (
	_ = ops.Declare(Ops, "link_connect", "POST /v1/links/connect", "Register a link with its site or its hub. It is part of the protocol of package link.",
		ops.Work, asLink(func(in *api.LinkConnect) *api.LinkRef { return &in.LinkRef }), (*Service).Connect, ops.Client("LinkConnect"))
	_ = ops.Declare(Ops, "link_status", "POST /v1/links/status", "Tell a site whether its link is connected to the hub. It is part of the protocol of package link.",
		ops.Work, asLink(func(in *api.LinkStatus) *api.LinkRef { return &in.LinkRef }), ops.NoOutput((*Service).SetStatus), ops.Client("LinkStatus"))
	_ = ops.Declare(Ops, "link_lease", "POST /v1/links/lease", "Lease tasks or carriers until the link reports. It is part of the protocol of package link.",
		ops.Work, asLink(func(in *api.LinkLeaseRequest) *api.LinkRef { return &in.LinkRef }), (*Service).Lease, ops.LongPoll)
	_ = ops.Declare(Ops, "link_exchange", "POST /v1/links/exchange", "Apply a batch of a link's requests. It is part of the protocol of package link.",
		ops.Work, asLink(func(in *api.LinkExchange) *api.LinkRef { return &in.LinkRef }), (*Service).Exchange, ops.Client("LinkExchange"), ops.Limit(ops.Many))
	_ = ops.Declare(Ops, "link_compare", "POST /v1/links/compare", "List the tasks that a link holds, or its carriers. It is part of the protocol of package link.",
		ops.Work, asLink(func(in *api.LinkCompare) *api.LinkRef { return &in.LinkRef }), (*Service).Compare, ops.Client("LinkCompare"))
)

type tokenInput struct {
	Name string `path:"name"`
	Body api.NewSiteToken
}

func createToken(s *Service, ctx context.Context, in tokenInput) (api.SiteEnrolment, error) {
	return s.CreateToken(ctx, in.Name, in.Body)
}

// asLink returns the rule that the caller may act as the link that a request names.
func asLink[In any](refOf func(*In) *api.LinkRef) ops.Rule {
	return ops.Checked(func(ctx context.Context, t *ops.Table, in *In) error {
		ref := refOf(in)
		if err := ops.ScopeObject(ctx, &ref.FleetID); err != nil {
			return err
		}
		return ops.CheckActAs(ctx, t, AgentOf(ref.Site))
	})
}
