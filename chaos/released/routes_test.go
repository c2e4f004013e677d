//go:build integration

package released

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
)

// TestReleasedRoutes checks that every released HTTP operation still exists with its parameters,
// request fields and response fields.
func TestReleasedRoutes(t *testing.T) {
	n, err := node.Open(node.Config{DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		BootstrapExpect: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}()
	resp, err := http.Get("http://" + n.APIAddr() + "/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	var d document
	if err == nil {
		err = json.Unmarshal(b, &d)
	}
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for path, methods := range d.Paths {
		for method, op := range methods {
			at := strings.ToUpper(method) + " " + path
			lines = append(lines, at)
			for _, p := range op.Parameters {
				lines = append(lines, at+" "+p.In+" "+p.Name)
			}
			for media, c := range op.RequestBody.Content {
				lines = append(lines, at+" takes "+media)
				lines = append(lines, d.fields(at+" <", c.Schema, nil)...)
			}
			for _, r := range op.Responses {
				for media, c := range r.Content {
					lines = append(lines, at+" gives "+media)
					lines = append(lines, d.fields(at+" >", c.Schema, nil)...)
				}
			}
		}
	}
	Check(t, "testdata/routes.txt", *golden, lines)
}

// document is the subset of an OpenAPI document that the test reads.
type document struct {
	Paths map[string]map[string]struct {
		Parameters  []struct{ Name, In string }
		RequestBody body
		Responses   map[string]body
	}
	Components struct{ Schemas map[string]*schema }
}

type body struct {
	Content map[string]struct{ Schema *schema }
}

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Properties           map[string]*schema
	Items                *schema
	AdditionalProperties any
	OneOf, AnyOf, AllOf  []*schema
}

// fields returns the path of each field in a schema. It ignores how lists and unions are expressed,
// and stops at recursive references.
func (d *document) fields(at string, s *schema, within []string) (lines []string) {
	if s == nil {
		return nil
	}
	if name := strings.TrimPrefix(s.Ref, "#/components/schemas/"); name != "" {
		for _, x := range within {
			if x == name {
				return nil
			}
		}
		return d.fields(at, d.Components.Schemas[name], append(within[:len(within):len(within)], name))
	}
	for name, p := range s.Properties {
		lines = append(lines, d.fields(at+" ."+name, p, within)...)
	}
	for _, list := range [][]*schema{s.OneOf, s.AnyOf, s.AllOf, {s.Items}} {
		for _, x := range list {
			lines = append(lines, d.fields(at, x, within)...)
		}
	}
	return append(lines, at)
}
