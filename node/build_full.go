//go:build !quorate_slim

package node

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/a2a"
	"github.com/quorate/quorate/node/internal/server/console"
	"github.com/quorate/quorate/node/internal/server/mcp"
	"github.com/quorate/quorate/node/internal/server/web"
	"github.com/quorate/quorate/node/internal/server/wwa"
	"github.com/quorate/quorate/node/internal/spec"
)

// addOptionalServers adds the MCP and A2A servers and the console to wc.
func (n *Node) addOptionalServers(wc *web.Config, table *ops.Table, d *apiAuthenticator) {
	wc.MCP = mcp.New(table, mcp.Config{Version: Version(), Logger: n.cfg.Logger})
	wc.Console = console.New(table, console.Config{Version: Version(), Logger: n.cfg.Logger, Gate: wc.Gate, Authenticator: d, Company: n.cfg.oidcConfig()})
	wc.Aliases = console.Aliases
	wc.A2A = a2a.New(table, a2a.Config{Version: Version(), Logger: n.cfg.Logger, Gate: wc.Gate, Authenticator: d, Asks: n.requireToken.Load, Cluster: n.clusterID, Upgrading: n.beforeFormat4})
}

func (n *Node) beforeFormat4() bool {
	c := n.core.Load()
	return c != nil && c.FormatOf(spec.ControlShard) < ledger.Format4
}

// publicHandler returns the handler of the API listener. Unlike the admin socket, it serves /wwa.
func (n *Node) publicHandler(table *ops.Table, wc web.Config) http.Handler {
	wc.ExtraOps, wc.BesidePrefix = wwa.Table, wwa.Prefix
	wc.AdaptOp = wwa.AdaptValidation
	return wwa.Callers(web.New(n, table, wc))
}

// buildChecks returns the doctor checks that are specific to this build.
func buildChecks(n *core, cfg *Config) []any {
	if x := cfg.oidcConfig(); x != nil && x.Check() == nil {
		return []any{oidcCheck{n, x}}
	}
	return nil
}

type oidcCheck struct {
	n    *core
	oidc *console.OIDC
}

// Check warns about this node's group mappings that expose a closed fleet.
func (c oidcCheck) Check(_ context.Context, add route.AddCheck) {
	if list := c.oidc.Exposing(c.n.fleets.Closed()); len(list) > 0 {
		add(route.LayerGovernance, "single sign-on", route.CheckWarn, "name a group and a fleet in each --oidc-group mapping: GROUP=ROLE@FLEET",
			"these mappings let people outside a closed fleet read it: %.400s", strings.Join(list, ", "))
	}
}

// checkOIDC validates the single sign-on settings.
func (c *Config) checkOIDC() error {
	if x := c.oidcConfig(); x != nil {
		return x.Check()
	}
	if c.OIDCClient != "" || c.OIDCSecretFile != "" || len(c.OIDCGroups) > 0 || c.OIDCGroupsClaim != "" || c.OIDCNameClaim != "" {
		return errors.New("the issuer is missing")
	}
	return nil
}

// oidcConfig returns the console's single sign-on (OIDC) configuration, or nil.
func (c *Config) oidcConfig() *console.OIDC {
	if c.OIDCIssuer == "" {
		return nil
	}
	return &console.OIDC{Issuer: c.OIDCIssuer, Client: c.OIDCClient, Secret: c.OIDCSecretFile, Groups: c.OIDCGroups,
		GroupsClaim: c.OIDCGroupsClaim, NameClaim: c.OIDCNameClaim}
}

// clusterID returns the cluster's ID, or zero until the node is a member.
func (n *Node) clusterID() (id [16]byte) {
	if c := n.core.Load(); c != nil {
		id = c.ID.ClusterID
	}
	return id
}
