package rules

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// addSuperseded stores the earlier versions of built-in packs that a binding names, if the cluster has the
// unedited latest version instead. Scripts for an earlier release upload the output of quorate compliance
// example and then bind the version that it used to print. The result is a warning, or "".
func (n *Rules) addSuperseded(ctx context.Context, in *api.FleetPacks) (warning string, err error) {
	if api.CallerOf(ctx).Fleet != "" {
		return "", nil
	}
	for _, name := range in.Packs {
		id, _, _ := strings.Cut(name, "@")
		text, builtIn := compliance.ExampleNamed(name)
		latest, _ := compliance.ExampleNamed(id)
		if !builtIn || bytes.Equal(text, latest) {
			continue
		}
		if err := n.AwaitControl(ctx); err != nil {
			return "", err
		}
		var stored []ledger.Pack
		n.Control.View(func(c *ledger.Control) { stored = c.Packs() })
		newer := slices.IndexFunc(stored, func(p ledger.Pack) bool { return bytes.Equal(bytes.TrimSpace(p.Text), bytes.TrimSpace(latest)) })
		if newer < 0 || slices.ContainsFunc(stored, func(p ledger.Pack) bool { return p.Name == name }) {
			continue
		}
		if _, err := n.PutPack(ctx, api.PackText{Text: string(text), By: in.By}); err != nil {
			return "", err
		}
		warning = fmt.Sprintf("added the superseded built-in pack %s; bind %s for its stricter rules", name, stored[newer].Name)
	}
	return warning, nil
}
