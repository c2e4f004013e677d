package ledger

import (
	"encoding/hex"
	"encoding/json"
	"slices"
)

// AgentVersion identifies the command, model and manifest of a registered agent. Evidence and
// certificates apply to one version.
//
// It covers the manifest's version, which is the digest of the command for quorate agent run, and
// its model, blueprint, capability names and tools. The endpoint stands in for a missing version.
// Names, fleets, limits and other metadata are left out, because they differ between restarts or
// hosts of the same program. The result is stored, so this function must never change.
func AgentVersion(manifest []byte) string {
	var m struct {
		Version      string   `json:"version"`
		Blueprint    string   `json:"blueprint"`
		Endpoint     string   `json:"endpoint"`
		Tools        []string `json:"tools"`
		Capabilities []struct {
			Action string `json:"action"`
			Target string `json:"target"`
		} `json:"capabilities"`
		Metadata struct {
			Model     string `json:"model"`
			Resources struct {
				Model string `json:"preferred_model"`
			} `json:"resources"`
		} `json:"metadata"`
	}
	_ = json.Unmarshal(manifest, &m) // metadata may have any shape; a field of another type stays empty
	if m.Version != "" {
		m.Endpoint = ""
	}
	if m.Metadata.Model == "" {
		m.Metadata.Model = m.Metadata.Resources.Model
	}
	var can []string
	for _, c := range m.Capabilities {
		can = append(can, c.Action+":"+c.Target)
	}
	b := appendStrings(nil, []string{m.Version, m.Metadata.Model, m.Blueprint, m.Endpoint})
	for _, set := range [][]string{can, m.Tools} {
		slices.Sort(set)
		b = appendStrings(b, slices.Compact(set))
	}
	sum := digest(b)
	return hex.EncodeToString(sum[:8])
}
