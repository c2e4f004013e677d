//go:build quorate_slim

package node

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/web"
	"github.com/quorate/quorate/node/internal/slim"
)

// addOptionalServers makes the routes of the omitted servers return not_in_build.
func (*Node) addOptionalServers(wc *web.Config, _ *ops.Table, _ *apiAuthenticator) {
	wc.Omitted = map[string]string{
		"/mcp": "the MCP server", "/mcp/{$}": "the MCP server",
		"/a2a": "the A2A server", "/a2a/{$}": "the A2A server", "/.well-known/agent-card.json": "the A2A server",
		"/ui/": "the console", "GET /{$}": "the console",
		"/wwa/": "the Works With Agents API",
	}
}

// publicHandler returns the handler of the API listener.
func (n *Node) publicHandler(table *ops.Table, wc web.Config) http.Handler {
	return web.New(n, table, wc)
}

// checkOIDC rejects every single sign-on setting, because only the console uses them.
func (c *Config) checkOIDC() error {
	if c.OIDCIssuer != "" || c.OIDCClient != "" || c.OIDCSecretFile != "" || len(c.OIDCGroups) > 0 || c.OIDCGroupsClaim != "" || c.OIDCNameClaim != "" {
		return fmt.Errorf("%w, which omits the console; remove the OIDC settings or build without the tag", slim.ErrOmitted)
	}
	return nil
}

// buildChecks returns the doctor checks that are specific to this build.
func buildChecks(n *core, _ *Config) []any { return []any{slimCheck{n}} }

type slimCheck struct{ n *core }

// Check reports whether the rule packs and gates that this node cannot evaluate have a full node to go to.
func (c slimCheck) Check(ctx context.Context, add route.AddCheck) {
	const name, evaluators = "slim build", "CEL and JSON Schema"
	forwarded := append(c.n.rules.Forwarded(), c.n.quality.Forwarded()...)
	list := fmt.Sprintf("%.400s", strings.Join(forwarded, ", "))
	switch {
	case len(forwarded) == 0:
		add(route.LayerGovernance, name, route.CheckOK, "", "this node omits %s; no bound rule pack or cluster gate needs them", evaluators)
	case c.n.quality.FullNodeResponds(ctx):
		add(route.LayerGovernance, name, route.CheckOK, "", "a full node evaluates these rule packs and gates for this node: %s", list)
	default:
		e := problem.NoFullNode(evaluators)
		add(route.LayerGovernance, name, route.CheckFail, e.Hint, "%s; tasks wait or are rejected under these rule packs and gates: %s", e.Detail, list)
	}
}
