package credential

import (
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// mcpAPI is the stored API of an MCP server, since format 6. It excludes every model API, so both share a field.
const mcpAPI = "mcp"

func isMCP(x *control.Credential) bool { return x.ModelAPI == mcpAPI }

// IsMCP reports whether the credential's origin is an MCP server.
func (o *Parsed) IsMCP() bool { return isMCP(o.Credential) }

// checkMCP rejects the settings that would have no effect on an MCP server.
func checkMCP(in *api.NewCredential) error {
	servesModels := in.ModelAPI != "" || in.Preset != "" || len(in.Prices)+len(in.PriceTable)+len(in.Models) > 0
	if in.MCP && servesModels {
		return problem.InvalidCredential.Errorf("a credential for an MCP server cannot have model_api, preset, prices, price_table or models").
			WithHint("omit them; to remove mcp or one of them from a stored credential, use --replace")
	}
	return nil
}
