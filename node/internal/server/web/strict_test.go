package web

import (
	"bytes"
	"encoding/json"
	"flag"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

var openAPIFile = flag.String("openapi", "", "write the OpenAPI document to this file, for a linter")

// The OpenAPI document lists every operation with a success response, and all its references
// resolve.
func TestOpenAPI(t *testing.T) {
	s := &server{table: catalog.New(nil), cfg: Config{MaxPayloadBytes: 1000, MaxBatchBytes: 1000}}
	ops := s.operations()
	var doc struct {
		OpenAPI    string                                `json:"openapi"`
		Paths      map[string]map[string]json.RawMessage `json:"paths"`
		Components struct {
			Schemas map[string]json.RawMessage `json:"schemas"`
		} `json:"components"`
	}
	b := openAPI(ops)
	if err := json.Unmarshal(b, &doc); err != nil || !strings.HasPrefix(doc.OpenAPI, "3.1") {
		t.Fatalf("version %q, %v", doc.OpenAPI, err)
	}
	names := map[string]bool{}
	for _, o := range ops {
		var described struct {
			Responses map[string]json.RawMessage `json:"responses"`
			Security  []map[string][]string      `json:"security"`
		}
		row := doc.Paths[o.Path][strings.ToLower(o.Method)]
		_ = json.Unmarshal(row, &described)
		switch {
		case row == nil:
			t.Errorf("%s %s is not described", o.Method, o.Path)
		case described.Responses["200"] == nil && described.Responses["201"] == nil && described.Responses["204"] == nil:
			t.Errorf("%s %s has no 2xx answer", o.Method, o.Path)
		case len(described.Security) != 2 || !slices.Contains(described.Security[0]["token"], api.RoleAdmin):
			t.Errorf("%s %s says nothing of who may: %v", o.Method, o.Path, described.Security)
		}
		if o.Doc == "" || names[o.Name] {
			t.Errorf("operation %q has no description, or is named twice", o.Name)
		}
		names[o.Name] = true
	}
	var walk func(any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			if ref, ok := v["$ref"].(string); ok {
				if name := strings.TrimPrefix(ref, "#/components/schemas/"); doc.Components.Schemas[name] == nil || string(doc.Components.Schemas[name]) == "null" {
					t.Errorf("%s leads nowhere", ref)
				}
			}
			for _, x := range v {
				walk(x)
			}
		case []any:
			for _, x := range v {
				walk(x)
			}
		}
	}
	if *openAPIFile != "" {
		if err := os.WriteFile(*openAPIFile, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var all any
	_ = json.Unmarshal(b, &all)
	walk(all)
	if bytes.Contains(b, []byte(`"$schema"`)) {
		t.Error("a $schema link")
	}
}

// BenchmarkSubmit256 measures a batch submit, from the JSON array to the verdicts.
func BenchmarkSubmit256(b *testing.B) {
	one := `{"action":"bench","target":"go","idempotency_key":"0123456789abcdef","input":{"pad":"` + strings.Repeat("x", 100) + `"}}`
	body := "[" + strings.Repeat(one+",", 255) + one + "]"
	f := &fake{submit: func(specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
		out := make([]api.SubmitVerdict, len(specs))
		for i := range out {
			out[i] = api.SubmitVerdict{TaskID: "t0001abcdefghijklmnopqrstuv", State: "ready"}
		}
		return out, nil
	}}
	h := newHandler(f, Config{})
	b.SetBytes(int64(len(body)))
	for b.Loop() {
		if w := do(h, http.MethodPost, "/v1/tasks", body); w.Code != 200 {
			b.Fatal(w.Code)
		}
		f.mu.specs = f.mu.specs[:0]
	}
}

// A typed client that is generated from the document can submit a task and read its ID, and
// rejects a wrong state, guarantee or hook.
func TestOpenAPIIsTyped(t *testing.T) {
	var doc any
	if err := json.Unmarshal(openAPI((&server{table: catalog.New(nil)}).operations()), &doc); err != nil {
		t.Fatal(err)
	}
	const submit, schemas, id = "paths /v1/tasks post ", "components schemas ", " properties task_id type"
	for path, want := range map[string]string{
		submit + "responses 200 content application/json schema" + id: "string",
		submit + "responses 201 content application/json schema $ref": "SubmitVerdict",
		schemas + "SubmitVerdict" + id:                                "string",
		submit + "requestBody required":                               "true",
		submit + "tags":                                               "Tasks",
		"paths /v1/tasks/{id}/cancel post requestBody required":       "false",
		schemas + "Task properties state enum":                        "rolled_back",
		schemas + "TaskSpec properties guarantee enum":                "exactly_once",
		schemas + "TaskSpec properties approval $ref":                 "Approval",
		schemas + "TaskSpec properties verify $ref":                   "Hook",
		schemas + "TaskSpec properties rollback $ref":                 "Hook",
	} {
		at := doc
		for key := range strings.FieldsSeq(path) {
			object, _ := at.(map[string]any)
			at = object[key]
		}
		if got, _ := json.Marshal(at); !strings.Contains(string(got), want) {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
}
