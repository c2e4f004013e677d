//go:build integration

package catalog_test

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// schema is the part of an OpenAPI schema that leads to its lists.
type schema struct {
	Ref        string             `json:"$ref"`
	Type       any                `json:"type"`
	Items      *schema            `json:"items"`
	Properties map[string]*schema `json:"properties"`
	OneOf      []*schema          `json:"oneOf"`
	AnyOf      []*schema          `json:"anyOf"`
	AllOf      []*schema          `json:"allOf"`
}

type openAPI struct {
	Paths map[string]map[string]struct {
		RequestBody struct {
			Content map[string]struct{ Schema *schema }
		}
	}
	Components struct{ Schemas map[string]*schema }
}

// lists returns a format string for each list in a schema. Its verb stands for the list's items.
func (d *openAPI) lists(s *schema, depth int) (formats []string) {
	if s == nil || depth > 12 {
		return nil
	}
	if s.Ref != "" {
		return d.lists(d.Components.Schemas[s.Ref[strings.LastIndex(s.Ref, "/")+1:]], depth+1)
	}
	for _, alternatives := range [][]*schema{s.OneOf, s.AnyOf, s.AllOf} {
		for _, x := range alternatives {
			formats = append(formats, d.lists(x, depth+1)...)
		}
	}
	if s.Type == "array" {
		formats = append(formats, "[%s]")
		for _, inner := range d.lists(s.Items, depth+1) {
			formats = append(formats, "["+inner+"]")
		}
	}
	for name, property := range s.Properties {
		for _, inner := range d.lists(property, depth+1) {
			formats = append(formats, `{"`+name+`":`+inner+"}")
		}
	}
	return formats
}

func TestEveryListIsCountedBeforeItIsDecoded(t *testing.T) {
	nodetest.SkipUnderRace(t)
	const memoryCap = 32 << 20 // of all allocations, so the peak is lower
	items := strings.Repeat("{},", 300_000) + "{}"
	onSite(t, func(t *testing.T, s *site) {
		var document openAPI
		_, text := s.Nodes[0].Fetch("GET", "/openapi.json", s.AdminToken, "")
		if err := json.Unmarshal([]byte(text), &document); err != nil {
			t.Fatal(err)
		}
		tested := 0
		for path, methods := range document.Paths {
			for method, operation := range methods {
				for _, format := range document.lists(operation.RequestBody.Content["application/json"].Schema, 0) {
					body := fmt.Sprintf(format, items)
					var before, after runtime.MemStats
					runtime.ReadMemStats(&before)
					status, _ := s.Nodes[0].Fetch(strings.ToUpper(method), pathParameter.ReplaceAllString(path, "x"), s.AdminToken, body)
					runtime.ReadMemStats(&after)
					if used := after.TotalAlloc - before.TotalAlloc; used > memoryCap || status >= 500 {
						t.Errorf("%s %s %s: status %d after %d MiB, want at most %d MiB", method, path, format, status, used>>20, memoryCap>>20)
					}
					tested++
				}
			}
		}
		if tested < 100 {
			t.Errorf("found %d lists, want at least 100", tested)
		}
		t.Log(tested, "lists")
	})
}
