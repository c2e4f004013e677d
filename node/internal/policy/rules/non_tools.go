package rules

// Only a tool call becomes an action, so a rule that names an MCP resource or prompt restricts nothing, and gets a
// warning. A prompt's name looks like a tool's. Each node therefore remembers the prompts that it has forwarded although a
// rule names them. The verbs of the bound packs limit that set.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

const (
	maxWarnedVerbs = 8
	nonToolsRemedy = "restrict resources and prompts on the MCP server, and remove these verbs from the rules"
)

// NotePrompt records that a fleet's caller has requested a prompt of an MCP server.
func (n *Rules) NotePrompt(fleet, server, prompt string) {
	packs, _ := n.PacksOf(fleet) // doctor reports an unreadable pack
	verb := compliance.NormalVerb(server, prompt)
	if slices.ContainsFunc(packs, func(p *compliance.Pack) bool { return p.Names(verb) }) {
		n.prompts.Store(verb, nil)
	}
}

func (n *Rules) promptsHere(context.Context, struct{}) (verbs []string, _ error) {
	for verb := range n.prompts.Range {
		verbs = append(verbs, verb.(string))
	}
	return verbs, nil
}

// knownPrompts returns the prompts that the reachable nodes have noted.
func (n *Rules) knownPrompts(ctx context.Context) []string {
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	others := n.Others()
	lists := make([][]string, len(others)+1)
	var calls contain.Group
	for i, x := range others {
		if n.Peers.Up(x.RaftID) {
			calls.Go(func() { // a node of an earlier release does not answer
				lists[i], _ = route.CallPeer[struct{}, []string](ctx, n.Router, x.RaftID, route.MethodPrompts, struct{}{})
			})
		}
	}
	lists[len(others)], _ = n.promptsHere(ctx, struct{}{})
	calls.Wait()
	return slices.Concat(lists...)
}

// nonToolsWarning returns the warning for the packs of some fleets, or "".
func (n *Rules) nonToolsWarning(ctx context.Context, fleets ...string) string {
	servers := n.MCPServers()
	if len(servers) == 0 || n.bindings.Load() == nil {
		return ""
	}
	prompts := n.knownPrompts(ctx)
	var list []string
	seen := map[string]bool{}
	for _, fleet := range fleets {
		packs, _ := n.PacksOf(fleet) // doctor reports an unreadable pack
		for _, p := range packs {
			if !seen[p.Name()] {
				seen[p.Name()] = true
				list = append(list, p.NonTools(servers, prompts)...)
			}
		}
	}
	if len(list) == 0 {
		return ""
	}
	slices.Sort(list)
	if more := len(list) - maxWarnedVerbs; more > 0 {
		list = append(list[:maxWarnedVerbs], fmt.Sprintf("and %d more", more))
	}
	return "rules cover only the tools of an MCP server, and restrict no resource or prompt: " + strings.Join(list, ", ")
}

func (n *Rules) checkNonTools(ctx context.Context, add route.AddCheck) {
	if warning := n.nonToolsWarning(ctx, append(n.FleetsWithPacks(), control.EveryFleet)...); warning != "" {
		add(route.LayerGovernance, "rules for MCP servers", route.CheckWarn, nonToolsRemedy, "%s", warning)
	}
}
