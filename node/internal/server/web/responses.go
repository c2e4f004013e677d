package web

import (
	"reflect"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// successResponse describes one successful response of an operation.
type successResponse struct {
	status int
	when   string
	bodies []any // zero values of the possible body types
}

// successResponses lists the responses of operations that have more than one.
var successResponses = map[string][]successResponse{
	"reserve": {{200, "For a single request, the held or queued reservation. For an array, one result per request.", []any{reserve.ReservationsAnswer{}, api.Reservation{}}}},
	"submit": {
		{200, "For a single task, the existing task with that key (Idempotent-Replayed). For a batch, one verdict per task.", []any{tasks.SubmitAnswer{}, api.SubmitVerdict{}}},
		{201, "The task was created.", []any{api.SubmitVerdict{}}},
	},
	"declare_action": {
		{200, "For a single action, its earlier result (Idempotent-Replayed) or a repeated go. For an array, one verdict per action.", []any{tasks.ActionsAnswer{}, api.ActionVerdict{}}},
		{201, "Go: perform the action now.", []any{api.ActionVerdict{}}},
		{202, "The action is waiting for approval or dependencies. Declare it again later.", []any{api.ActionVerdict{}}},
	},
}

// media maps operations to their content type if the response is not a single JSON value with a
// schema.
var media = map[string]string{
	"session": "application/x-ndjson", "export_records": "application/x-ndjson", "events": "text/event-stream",
	"audit_checkpoint": "text/plain", "audit_keys": "text/plain", "create_report": "text/html", "audit_proof": "application/json", "backup": "application/octet-stream",
	"task_stream": "text/event-stream", "get_file": "application/octet-stream",
}

// responsesOf returns the OpenAPI responses of an operation.
func responsesOf(o operation, problem any, schemas map[string]any) map[string]any {
	all := map[string]any{"4XX": problem, "default": problem}
	of := successResponses[o.Name]
	m, stream := media[o.Name]
	switch {
	case of != nil:
	case stream && (o.Out == nil || o.Out.Kind() == reflect.Interface):
		schema := map[string]any{"type": "string"}
		if m == "application/json" {
			schema = map[string]any{"description": "See ledger/proof/FORMAT.md"}
		}
		all["200"] = map[string]any{"description": "A stream, plain text or a proof", "content": map[string]any{m: map[string]any{"schema": schema}}}
	case stream:
		all["200"] = map[string]any{"description": "A stream with one object per line", "content": map[string]any{m: map[string]any{"schema": schemaOf(o.Out, schemas)}}}
	case o.Out == nil:
		all["204"] = map[string]any{"description": "Success"}
	default:
		of = []successResponse{{200, "Success", []any{reflect.Zero(o.Out).Interface()}}}
	}
	for _, a := range of {
		single := schemaOf(reflect.TypeOf(a.bodies[len(a.bodies)-1]), schemas)
		schema := single
		if len(a.bodies) > 1 { // merge the types into one object, because a typed client could not read the fields of a union
			props := map[string]any{}
			for _, b := range a.bodies {
				addFields(reflect.TypeOf(b), props, new([]string), schemas)
			}
			schema = map[string]any{"type": "object", "properties": props}
		}
		content := map[string]any{"application/json": map[string]any{"schema": schema}}
		if o.Size == ops.Lines && a.status == 200 { // the response to an NDJSON request
			content["application/x-ndjson"] = map[string]any{"schema": single}
		}
		all[strconv.Itoa(a.status)] = map[string]any{"description": a.when, "content": content}
	}
	return all
}
