//go:build integration

package clustertest_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

// openAPIChecker validates responses against /openapi.json.
type openAPIChecker struct {
	t       *testing.T
	c       *nodetest.Cluster
	base    string
	web     *http.Client
	doc     map[string]any
	schemas *jsonschema.Compiler
	seen    map[string]bool // "operation status"
	last    map[string]any  // fields of earlier responses, for {name} placeholders
}

const openAPIDocURL = "file:///openapi.json"

// newOpenAPIChecker loads the document and forbids additional properties, to detect undocumented fields.
func newOpenAPIChecker(t *testing.T, c *nodetest.Cluster) *openAPIChecker {
	d := &openAPIChecker{t: t, c: c, base: c.Nodes[0].URL, web: c.HTTP(""), seen: map[string]bool{}, last: map[string]any{}}
	resp, err := d.web.Get(d.base + "/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	doc, err := jsonschema.UnmarshalJSON(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	d.doc = doc.(map[string]any)
	for name, s := range d.at("components", "schemas") {
		if s := s.(map[string]any); s["properties"] != nil {
			s["additionalProperties"] = false
		} else {
			t.Errorf("schema %s describes nothing", name)
		}
	}
	d.schemas = jsonschema.NewCompiler()
	d.schemas.DefaultDraft(jsonschema.Draft2020)
	d.schemas.AssertFormat()
	if err := d.schemas.AddResource(openAPIDocURL, doc); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *openAPIChecker) at(path ...string) map[string]any {
	v := d.doc
	for _, p := range path {
		v, _ = v[p].(map[string]any)
	}
	return v
}

var fieldPlaceholder = regexp.MustCompile(`\{(\w+)\}`)

// call sends "METHOD /path" with a body and validates the response. Names in braces are replaced by
// fields of earlier responses.
func (d *openAPIChecker) call(want int, operation, path, body string, header ...string) {
	d.t.Helper()
	method, path, _ := strings.Cut(path, " ")
	fill := func(s string) string {
		return fieldPlaceholder.ReplaceAllStringFunc(s, func(n string) string {
			if v, ok := d.last[n[1:len(n)-1]]; ok {
				return fmt.Sprint(v)
			}
			return n
		})
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), 3*time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, d.base+fill(path), strings.NewReader(fill(body)))
	if err != nil {
		d.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := d.web.Do(r)
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		b, _ := io.ReadAll(resp.Body)
		d.t.Errorf("%s: %s, want %d: %s", operation, resp.Status, want, b)
		return
	}
	d.check(operation, resp)
}

// check looks up the operation by ID, and the schema by status and media type.
func (d *openAPIChecker) check(operation string, resp *http.Response) {
	d.t.Helper()
	for path, ops := range d.at("paths") {
		for method, op := range ops.(map[string]any) {
			op := op.(map[string]any)
			if op["operationId"] != operation {
				continue
			}
			responses := op["responses"].(map[string]any)
			status := fmt.Sprint(resp.StatusCode)
			if responses[status] == nil && resp.StatusCode >= 400 {
				status = "4XX"
			}
			d.seen[operation+" "+status] = true
			said, ok := responses[status].(map[string]any)
			if !ok {
				d.t.Errorf("%s: status %s is not documented", operation, resp.Status)
				return
			}
			d.body(operation, resp, said, strings.Join([]string{"#/paths", jsonPointerToken(path), method, "responses", status, "content"}, "/"))
			return
		}
	}
	d.t.Errorf("there is no operation %s", operation)
}

func jsonPointerToken(s string) string {
	return strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D").Replace(s)
}

func (d *openAPIChecker) body(operation string, resp *http.Response, said map[string]any, at string) {
	d.t.Helper()
	media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	content, _ := said["content"].(map[string]any)
	if content[media] == nil {
		if b, _ := io.ReadAll(resp.Body); len(content) > 0 || len(b) > 0 {
			d.t.Errorf("%s: %s with %q is not described: %.200s", operation, resp.Status, media, b)
		}
		return
	}
	lines := bufio.NewReader(resp.Body)
	switch media {
	case "application/x-ndjson", "text/event-stream": // check only the first line, because some streams never end
		line, err := lines.ReadBytes('\n')
		if err != nil {
			d.t.Errorf("%s: %v", operation, err)
		}
		if media == "text/event-stream" {
			return
		}
		d.value(operation, line, at+"/"+jsonPointerToken(media)+"/schema")
	case "application/json", "application/problem+json":
		b, err := io.ReadAll(lines)
		if err != nil {
			d.t.Errorf("%s: %v", operation, err)
		}
		d.value(operation, b, at+"/"+jsonPointerToken(media)+"/schema")
	}
}

func (d *openAPIChecker) value(operation string, b []byte, at string) {
	d.t.Helper()
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
	if err != nil {
		d.t.Errorf("%s: %v", operation, err)
		return
	}
	s, err := d.schemas.Compile(openAPIDocURL + at)
	if err != nil {
		d.t.Fatal(err)
	}
	if err := s.Validate(v); err != nil {
		d.t.Errorf("%s: the response does not match the schema: %v\n%s", operation, err, b)
	}
	if m, ok := v.(map[string]any); ok {
		for _, list := range []string{"tasks", "nodes"} {
			if l, ok := m[list].([]any); ok && len(l) > 0 {
				m, _ = l[0].(map[string]any)
			}
		}
		for k, x := range m {
			d.last[k] = x
		}
	}
}

// unreachableResponses lists the responses that a single node without a cluster key cannot return.
var unreachableResponses = map[string]bool{"drain_node 200": true, "put_credential 200": true, "get_credential 200": true, "get_model_price 200": true, "remove_credential 204": true, "adjust_charge 204": true, "correct_costs 200": true}

// Every operation responds as /openapi.json describes, with each documented success status.
func TestResponsesMatchOpenAPI(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"auto:*"} }}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		d := newOpenAPIChecker(t, c)
		d.agents()
		d.keyed()
		d.tasks()
		d.handoffs()
		d.collaboration()
		d.actions()
		d.rules()
		d.audit()
		d.tokens()
		d.identities()
		d.certificates()
		d.egress()
		d.cluster()
		d.keys()
		for path, ops := range d.at("paths") {
			for method, op := range ops.(map[string]any) {
				for status := range op.(map[string]any)["responses"].(map[string]any) {
					id := fmt.Sprint(op.(map[string]any)["operationId"], " ", status)
					if !d.seen[id] && !unreachableResponses[id] && status[0] == '2' {
						t.Errorf("%s %s: no call covers %s", method, path, id)
					}
				}
			}
		}
	})
}
