//go:build !quorate_slim

package node

import (
	"errors"
	"net/http"

	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/a2a"
	"github.com/quorate/quorate/node/internal/server/console"
	"github.com/quorate/quorate/node/internal/server/mcp"
	"github.com/quorate/quorate/node/internal/server/web"
	"github.com/quorate/quorate/node/internal/server/wwa"
)

// addOptionalServers adds the MCP and A2A servers and the console to wc.
func (n *Node) addOptionalServers(wc *web.Config, table *ops.Table, d *apiAuthenticator) {
	wc.MCP = mcp.New(table, mcp.Config{Version: Version(), Logger: n.cfg.Logger})
	wc.Console = console.New(table, console.Config{Version: Version(), Logger: n.cfg.Logger, Gate: wc.Gate, Authenticator: d, Company: n.cfg.oidcConfig()})
	wc.Aliases = console.Aliases
	wc.A2A = a2a.New(table, a2a.Config{Version: Version(), Logger: n.cfg.Logger, Gate: wc.Gate, Authenticator: d, Asks: n.requireToken.Load, Cluster: n.clusterID})
}

// publicHandler returns the handler of the API listener. Unlike the admin socket, it serves /wwa.
func (n *Node) publicHandler(table *ops.Table, wc web.Config) http.Handler {
	wc.ExtraOps, wc.BesidePrefix = wwa.Table, wwa.Prefix
	return wwa.Callers(web.New(n, table, wc))
}

// buildChecks returns the doctor checks that are specific to this build.
func buildChecks(*core) []any { return nil }

// checkOIDC validates the single sign-on settings.
func (c *Config) checkOIDC() error {
	if x := c.oidcConfig(); x != nil {
		return x.Check()
	}
	if c.OIDCClient != "" || c.OIDCSecretFile != "" || len(c.OIDCGroups) > 0 {
		return errors.New("the issuer is missing")
	}
	return nil
}

// oidcConfig returns the console's single sign-on (OIDC) configuration, or nil.
func (c *Config) oidcConfig() *console.OIDC {
	if c.OIDCIssuer == "" {
		return nil
	}
	return &console.OIDC{Issuer: c.OIDCIssuer, Client: c.OIDCClient, Secret: c.OIDCSecretFile, Groups: c.OIDCGroups}
}

// clusterID returns the cluster's ID, or zero until the node is a member.
func (n *Node) clusterID() (id [16]byte) {
	if c := n.core.Load(); c != nil {
		id = c.ID.ClusterID
	}
	return id
}
