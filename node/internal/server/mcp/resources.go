package mcp

import (
	"context"
	"encoding/json"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/handoff"
)

// resource is an MCP resource. A URI that ends in a {parameter} is a template.
type resource struct {
	uri, name, about string
	uses             []string // names of the operations that it uses
	read             func(s *server, ctx context.Context, which string) (any, error)
}

var resources = []resource{
	{"quorate://fleet", "fleet", "Fleet status and tasks that need a person.", []string{"list_tasks"},
		func(s *server, ctx context.Context, _ string) (any, error) { return s.status(ctx, &taskArgs{}) }},
	{"quorate://inbox", "inbox", "Your messages and handoff offers.", []string{"inbox"},
		func(s *server, ctx context.Context, _ string) (any, error) {
			return handoff.InboxOp.Call(ctx, s.table, handoff.InboxInput{ID: api.CallerOf(ctx).Name})
		}},
	{"quorate://inbox/{agent}", "agent-inbox", "An agent's inbox.", []string{"inbox"},
		func(s *server, ctx context.Context, agent string) (any, error) {
			return handoff.InboxOp.Call(ctx, s.table, handoff.InboxInput{ID: agent})
		}},
	{"quorate://task/{task_id}", "task", "A task: state, input, result, checkpoint.", []string{"get_task"},
		func(s *server, ctx context.Context, id string) (any, error) {
			return s.readTask(ctx, id)
		}},
}

const jsonText = "application/json"

// register registers the resource with srv.
func (r *resource) register(s *server, srv *sdk.Server) {
	if !strings.HasSuffix(r.uri, "}") {
		srv.AddResource(&sdk.Resource{URI: r.uri, Name: r.name, Description: r.about, MIMEType: jsonText}, s.reader(r))
		return
	}
	srv.AddResourceTemplate(&sdk.ResourceTemplate{URITemplate: r.uri, Name: r.name, Description: r.about, MIMEType: jsonText}, s.reader(r))
}

func (s *server) reader(r *resource) sdk.ResourceHandler {
	before, _, _ := strings.Cut(r.uri, "{")
	return func(ctx context.Context, req *sdk.ReadResourceRequest) (*sdk.ReadResourceResult, error) {
		ctx, cancel := context.WithTimeout(ctx, callLimit)
		defer cancel()
		err := s.table.Permit(ctx, r.uses...)
		var out any
		if err == nil {
			out, err = r.read(s, ctx, strings.TrimPrefix(req.Params.URI, before))
		}
		if err != nil {
			e := problem.From(err)
			if e.Status == 404 {
				return nil, sdk.ResourceNotFoundError(req.Params.URI)
			}
			return nil, rpcError(e)
		}
		b, err := json.Marshal(out)
		if err != nil {
			return nil, err
		}
		return &sdk.ReadResourceResult{Contents: []*sdk.ResourceContents{{URI: req.Params.URI, MIMEType: jsonText, Text: string(b)}}}, nil
	}
}
