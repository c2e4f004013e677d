package mcp

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/refpage"
)

const toolsIntroduction = `# MCP tools

These are the tools of the [MCP server](../develop/mcp.md), as it describes them to a model. That page has their rules, and lists the resources.
`

// argumentSchema is the part of JSON Schema that the page shows.
type argumentSchema struct {
	Type, Description string
	Enum, Required    []string
	Items             *argumentSchema
	Properties        map[string]argumentSchema
}

func TestReferenceMCPTools(t *testing.T) {
	var b strings.Builder
	b.WriteString(toolsIntroduction)
	for _, tool := range tools {
		var schema argumentSchema
		if err := json.Unmarshal([]byte(tool.schema), &schema); err != nil {
			t.Fatalf("%s: %v", tool.name, err)
		}
		fmt.Fprintf(&b, "\n## %s\n\n%s\n", tool.name, tool.about)
		if len(schema.Properties) > 0 {
			b.WriteString(refpage.Header("Argument", "Type", "Meaning"))
			schema.writeRows(&b, "")
		}
	}
	refpage.Check(t, "../../../../docs/reference/mcp-tools.md", b.String())
}

// writeRows writes a row for each property, including nested ones.
func (s argumentSchema) writeRows(b *strings.Builder, prefix string) {
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		property := s.Properties[name]
		kind := property.typeName()
		if slices.Contains(s.Required, name) {
			kind += " (required)"
		}
		b.WriteString(refpage.Row(refpage.Code(prefix+name), kind, property.Description))
		property.writeRows(b, prefix+name+".")
	}
}

func (s argumentSchema) typeName() string {
	switch {
	case len(s.Enum) > 0:
		return "one of " + refpage.Code(s.Enum...)
	case s.Items != nil:
		return "array of " + s.Items.typeName()
	}
	return cmp.Or(s.Type, "any")
}
