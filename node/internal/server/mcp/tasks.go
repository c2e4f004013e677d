package mcp

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// tasksExtension names the MCP extension that lets a client poll a task, so that the model does not have to.
// If a client declares the extension, submit_task returns a handle that is valid on any node.
const tasksExtension = "io.modelcontextprotocol/tasks"

// pollMillis is the polling interval suggested to clients.
const pollMillis = 2000

// handle is a task in the extension's format. TTL is always null, because the extension measures it from the
// task's creation, while Quorate measures retention from the time the task finishes.
type handle struct {
	sdk.ResultBase
	ResultType string              `json:"resultType"`
	TaskID     string              `json:"taskId"`
	Status     string              `json:"status"`
	Message    string              `json:"statusMessage,omitempty"`
	CreatedAt  time.Time           `json:"createdAt"`
	UpdatedAt  time.Time           `json:"lastUpdatedAt"`
	TTL        *int64              `json:"ttlMs"`
	Poll       int                 `json:"pollIntervalMs"`
	Result     *sdk.CallToolResult `json:"result,omitempty"`
}

type handleParams struct {
	sdk.ParamsBase
	TaskID string `json:"taskId"`
}

// done is an empty result.
type done struct {
	sdk.ResultBase
	ResultType string `json:"resultType"`
}

func handleOf(t *api.Task, kind string) *handle {
	h := &handle{ResultType: kind, TaskID: t.TaskID, Status: "working", Message: t.State, CreatedAt: t.CreatedAt, UpdatedAt: t.UpdatedAt, Poll: pollMillis}
	if says := spec.ProgressText(progressOf(t)); says != "" {
		h.Message += ": " + says
	}
	state := t.State
	if state == "rolled_back" && t.UndoCause == "cancelled" {
		state = t.UndoCause
	}
	switch state {
	case "cancelled":
		h.Status = state
	case "completed", "failed", "timed_out", "rolled_back": // the extension treats a failed tool call as completed
		h.Status = "completed"
		if kind != "task" {
			h.Result, _ = result(toolOutput{TaskID: t.TaskID, State: t.State, Result: t.Result, Error: t.LastError}, t.State != "completed") // the stored result is valid JSON
		}
	}
	return h
}

// result encodes a tool's output as both text and structured content.
func result(out any, failed bool) (*sdk.CallToolResult, error) {
	b, err := json.Marshal(out)
	if err != nil {
		return nil, err
	}
	return &sdk.CallToolResult{IsError: failed, Content: []sdk.Content{&sdk.TextContent{Text: string(b)}}, StructuredContent: json.RawMessage(b)}, nil
}

// addTasksExtension registers the tasks extension with srv.
func (s *server) addTasksExtension(srv *sdk.Server) error {
	srv.AddReceivingMiddleware(s.negotiate)
	method := func(name, operation string, do func(ctx context.Context, id string) (sdk.Result, error)) error {
		return sdk.AddReceivingCustomMethod(srv, name, func(ctx context.Context, _ *sdk.ServerSession, p *handleParams) (sdk.Result, error) {
			err := s.table.Permit(ctx, operation)
			var out sdk.Result
			if err == nil {
				out, err = do(ctx, p.TaskID)
			}
			if err != nil {
				return nil, rpcError(problem.From(err))
			}
			return out, nil
		})
	}
	for _, err := range []error{
		method("tasks/get", "get_task", func(ctx context.Context, id string) (sdk.Result, error) {
			t, err := s.readTask(ctx, id)
			return handleOf(&t, "complete"), err
		}),
		method("tasks/cancel", "cancel", func(ctx context.Context, id string) (sdk.Result, error) {
			t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id})
			if err == nil && t.CompletedAt == nil && t.UndoCause == "" { // a task that is undoing its steps has stopped already
				_, err = tasks.CancelOp.Call(ctx, s.table, ops.ID(id, tasks.ReasonBody{Reason: "by MCP"}))
			}
			return &done{ResultType: "complete"}, err
		}),
		method("tasks/update", "get_task", func(ctx context.Context, id string) (sdk.Result, error) { // tasks never request input from the client
			_, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id})
			return &done{ResultType: "complete"}, err
		}),
	} {
		if err != nil {
			return err
		}
	}
	return nil
}

// rpcError converts e to a JSON-RPC error, for methods other than tool calls.
func rpcError(e *api.Error) error {
	data, _ := json.Marshal(map[string]any{"layer": e.Layer, "code": e.Code, "retry": e.Retry}) // cannot fail
	code := int64(jsonrpc.CodeInvalidParams)                                                    // tells a client that the task does not exist
	if e.Status >= http.StatusInternalServerError || e.Retry != api.RetryNo {
		code = jsonrpc.CodeInternalError
	}
	return &jsonrpc.Error{Code: code, Message: e.Error(), Data: data}
}

// negotiate restricts task handles and tasks/ methods to clients that declare the extension.
func (s *server) negotiate(next sdk.MethodHandler) sdk.MethodHandler {
	return func(ctx context.Context, method string, req sdk.Request) (sdk.Result, error) {
		declared := false
		if r, ok := req.(interface {
			ClientCapabilities() *sdk.ClientCapabilities
		}); ok && r.ClientCapabilities() != nil {
			_, declared = r.ClientCapabilities().Extensions[tasksExtension]
		}
		if strings.HasPrefix(method, "tasks/") {
			if !declared {
				need := new(sdk.ClientCapabilities)
				need.AddExtension(tasksExtension, nil)
				data, _ := json.Marshal(sdk.MissingRequiredClientCapabilityData{RequiredCapabilities: need}) // cannot fail
				return nil, &jsonrpc.Error{Code: sdk.CodeMissingRequiredClientCapabilities, Message: "the client does not declare " + tasksExtension, Data: data}
			}
			if p, ok := req.GetParams().(*handleParams); ok && req.GetExtra() != nil {
				if name := req.GetExtra().Header.Get("Mcp-Name"); name != "" && name != p.TaskID {
					return nil, &jsonrpc.Error{Code: sdk.CodeHeaderMismatch, Message: "the Mcp-Name header names a different task"}
				}
			}
		}
		res, err := next(ctx, method, req)
		call, ok := req.(*sdk.CallToolRequest)
		if err != nil || !declared || !ok || call.Params.Name != "submit_task" {
			return res, err
		}
		said, ok := res.(*sdk.CallToolResult)
		if !ok || said.IsError {
			return res, nil
		}
		var a toolOutput
		if b, ok := said.StructuredContent.(json.RawMessage); !ok || json.Unmarshal(b, &a) != nil {
			return res, nil
		}
		t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: a.TaskID})
		if err != nil { // the task was still submitted
			return res, nil //nolint:nilerr // the result has its ID
		}
		return handleOf(&t, "task"), nil
	}
}
