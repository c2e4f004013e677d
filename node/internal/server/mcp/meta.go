package mcp

import (
	"context"
	"encoding/json"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// withTrace adds the W3C Trace Context in a call's _meta to ctx. It overrides that of the HTTP request, which may
// describe only the transport.
func withTrace(ctx context.Context, req *sdk.CallToolRequest) context.Context {
	parent, _ := req.Params.Meta["traceparent"].(string)
	if !spec.IsTraceparent(parent) {
		return ctx
	}
	state, _ := req.Params.Meta["tracestate"].(string)
	return api.WithTracestate(api.WithTraceparent(ctx, parent), state)
}

// notifierKey is the context key for the function that sends a progress notification.
type notifierKey struct{}

// withProgress lets a tool send progress notifications if the call has a progress token.
func withProgress(ctx context.Context, req *sdk.CallToolRequest) context.Context {
	token, sent := req.Params.GetProgressToken(), 0.0
	if token == nil {
		return ctx
	}
	return context.WithValue(ctx, notifierKey{}, func(message string) {
		sent++                                                                                                                       // the protocol requires a value that increases, whatever the agent reports
		_ = req.Session.NotifyProgress(ctx, &sdk.ProgressNotificationParams{ProgressToken: token, Progress: sent, Message: message}) // a disconnect cancels ctx
	})
}

// progressOf returns a task's last progress report, or nil if it says nothing.
func progressOf(t *api.Task) json.RawMessage {
	if spec.ProgressText(t.Progress) == "" {
		return nil
	}
	return t.Progress
}

// awaitTask waits up to maxWait for a task to finish, and meanwhile forwards its progress if the client has asked for that.
func (s *server) awaitTask(ctx context.Context, id string) (api.Task, error) {
	limiter.StopTracking(ctx)
	notify, wanted := ctx.Value(notifierKey{}).(func(string))
	if !wanted {
		return tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id, Wait: maxWait})
	}
	end, said := time.Now().Add(maxWait), ""
	t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id})
	for err == nil && t.CompletedAt == nil && ctx.Err() == nil && time.Now().Before(end) {
		if says := spec.ProgressText(t.Progress); says != said && says != "" {
			said = says
			notify(says)
		}
		t, err = tasks.FollowOp.Call(ctx, s.table, tasks.FollowInput{Seen: t, Wait: max(time.Until(end), time.Millisecond)})
	}
	return t, err
}
