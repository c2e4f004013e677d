package web

import (
	"encoding/json"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// openAPIHandler serves the OpenAPI document. It is generated on first use, to keep start-up fast.
func openAPIHandler(list []operation) http.HandlerFunc {
	doc := sync.OnceValue(func() []byte { return openAPI(list) })
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(doc())
	}
}

// openAPI generates the OpenAPI document for list. Struct tags supply field names (json),
// descriptions (doc), allowed values (enum) and shared schemas (schema; see namedSchema).
func openAPI(list []operation) []byte {
	schemas := map[string]any{}
	problem := map[string]any{"description": "Problem (RFC 9457) with layer, code and retry",
		"content": map[string]any{"application/problem+json": map[string]any{"schema": schemaOf(reflect.TypeFor[api.Error](), schemas)}}}
	paths, tags := map[string]map[string]any{}, []map[string]string{}
	for _, o := range list {
		if len(tags) == 0 || tags[len(tags)-1]["name"] != o.Tag {
			tags = append(tags, map[string]string{"name": o.Tag})
		}
		op := map[string]any{"operationId": o.Name, "summary": o.Doc, "tags": []string{o.Tag}, "responses": responsesOf(o, problem, schemas),
			"security": []any{map[string]any{"token": ops.RolesOf(&o.Operation)}, map[string]any{}}}
		if o.In != nil {
			body := schemaOf(o.In, schemas)
			content := map[string]any{"application/json": map[string]any{"schema": body}}
			if successResponses[o.Name] != nil { // accepts an object or an array
				content["application/json"] = map[string]any{"schema": map[string]any{"oneOf": []any{body, map[string]any{"type": "array", "maxItems": api.MaxBatch, "items": body}}}}
			}
			if o.Size == ops.Lines { // also accepts NDJSON
				content["application/x-ndjson"] = map[string]any{"schema": body}
			}
			op["requestBody"] = map[string]any{"content": content, "required": needsBody(o.In)}
		}
		if o.Name == uploadOperation {
			op["requestBody"] = map[string]any{"content": map[string]any{"*/*": map[string]any{"schema": map[string]any{"type": "string", "format": "binary"}}}}
		}
		if params := parametersOf(o, op); params != nil {
			op["parameters"] = params
		}
		if paths[o.Path] == nil {
			paths[o.Path] = map[string]any{}
		}
		paths[o.Path][strings.ToLower(o.Method)] = op
		if o.Name == "create_callback" {
			paths[api.CallbackPath] = callbackPathItem(problem)
		}
	}
	b, err := json.MarshalIndent(map[string]any{
		"openapi": "3.1.0",
		"info": map[string]any{"title": "Quorate", "version": "1", "description": "Coordination for fleets of AI agents. Errors are problem JSON; docs/reference/errors.md in the source lists the codes and their fixes.",
			"license": map[string]any{"name": "Apache 2.0", "identifier": "Apache-2.0"}},
		"servers": []any{map[string]any{"url": "http://127.0.0.1:7700"}},
		"paths":   paths,
		"tags":    tags,
		"components": map[string]any{"schemas": schemas, "securitySchemes": map[string]any{"token": map[string]any{"type": "http", "scheme": "bearer",
			"description": "A token with any of the roles that the operation lists. Not required if the cluster has no authentication."}}},
	}, "", " ")
	if err != nil {
		panic("web: openapi: " + err.Error()) // only maps and strings are marshalled
	}
	return b
}

// needsBody reports whether body type t has a required field, in which case a request must have a body.
func needsBody(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && slices.ContainsFunc(fieldsOf(t), func(f field) bool { return !f.optional })
}

// rawSchemas are the types of the JSON that a task stores as json.RawMessage.
var rawSchemas = map[string]reflect.Type{"Hook": reflect.TypeFor[api.Hook](), "Approval": reflect.TypeFor[api.Approval](),
	"Compliance": reflect.TypeFor[api.Compliance](), "Gate": reflect.TypeFor[api.Gate]()}

// namedSchema returns the schema that a field's schema tag names.
func namedSchema(name string, all map[string]any) any {
	var values []string
	switch name {
	case "TaskState":
		for s := ledger.StateSubmitted; int(s) < ledger.NumStates; s++ {
			values = append(values, s.String())
		}
	case "Guarantee":
		values = []string{"best_effort", "at_least_once", "exactly_once", "atp-1", "atp-2", "atp-3"}
	default:
		return structRef(rawSchemas[name], all)
	}
	return map[string]any{"type": "string", "enum": values}
}

var inPath = regexp.MustCompile(`\{(\w+)\}`)

// parametersOf returns an operation's path, header and query parameters.
func parametersOf(o operation, op map[string]any) (params []any) {
	for _, m := range inPath.FindAllStringSubmatch(o.Path, -1) {
		params = append(params, map[string]any{"name": m[1], "in": "path", "required": true, "schema": map[string]any{"type": "string"}})
	}
	if o.Name == "submit" || o.Name == "declare_action" {
		params = append(params, map[string]any{"name": idempotencyHeader, "in": "header", "schema": map[string]any{"type": "string"},
			"description": "Default for the body's idempotency_key; in a batch, item i (from 0) gets KEY/i"})
	}
	if o.Keyed {
		params = append(params, map[string]any{"name": idempotencyHeader, "in": "header", "schema": map[string]any{"type": "string"},
			"description": "A repeated request with the same key succeeds, and is not applied again"})
	}
	if o.Ends {
		params = append(params, cutoffParameters...)
	}
	for _, q := range o.Query {
		params = append(params, map[string]any{"name": q.Name, "in": "query", "schema": map[string]any{"type": q.Kind}})
	}
	if o.Stale {
		params = append(params, consistencyParameter)
		op["responses"].(map[string]any)["200"].(map[string]any)["headers"] = consistencyHeader
	}
	return params
}

// schemaOf returns the schema of t. For a struct, it stores the schema in the map all and returns a reference.
func schemaOf(t reflect.Type, all map[string]any) any {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return map[string]any{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[json.RawMessage]():
		return map[string]any{"description": "Any JSON"}
	case t == reflect.TypeFor[api.Capability]():
		return map[string]any{"oneOf": []any{map[string]any{"type": "string", "description": "action:target"}, structRef(t, all)}}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return schemaOf(t.Elem(), all)
	case reflect.Struct:
		return structRef(t, all)
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return map[string]any{"type": "string", "contentEncoding": "base64"}
		}
		return map[string]any{"type": "array", "items": schemaOf(t.Elem(), all)}
	case reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": schemaOf(t.Elem(), all)}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.String:
		return map[string]any{"type": "string"}
	}
	return map[string]any{"type": "integer"}
}

func structRef(t reflect.Type, all map[string]any) any {
	name := strings.ToUpper(t.Name()[:1]) + t.Name()[1:]
	ref := map[string]any{"$ref": "#/components/schemas/" + name}
	if _, ok := all[name]; ok {
		return ref
	}
	props, required := map[string]any{}, []string{}
	all[name] = nil // stops recursion in self-referential types
	addFields(t, props, &required, all)
	s := map[string]any{"type": "object", "properties": props}
	if len(required) > 0 {
		s["required"] = required
	}
	all[name] = s
	return ref
}

func addFields(t reflect.Type, props map[string]any, required *[]string, all map[string]any) {
	for _, f := range fieldsOf(t) {
		s := schemaOf(f.typ, all)
		if name := f.Tag.Get("schema"); name != "" {
			s = namedSchema(name, all)
		}
		if m, ok := s.(map[string]any); ok {
			if d := f.Tag.Get("doc"); d != "" {
				m["description"] = d
			}
			if e := f.Tag.Get("enum"); e != "" {
				of := m
				if items, ok := m["items"].(map[string]any); ok { // for an array, the enum applies to its items
					of = items
				}
				of["enum"] = strings.Split(e, ",")
			}
		}
		props[f.name] = s
		if !f.optional {
			*required = append(*required, f.name)
		}
	}
}
