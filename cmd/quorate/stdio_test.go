package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/client"
)

// A coding agent does not restart an MCP server that has exited.
func TestLocalMCPSurvivesALostRequest(t *testing.T) {
	t.Parallel()
	server := mcp.NewServer(&mcp.Implementation{Name: "node"}, nil)
	handler := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true, JSONResponse: true})
	var fault atomic.Pointer[func(http.ResponseWriter)]
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := fault.Swap(nil); f != nil {
			(*f)(w)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	defer node.Close()
	cl, err := client.New(client.Config{URLs: []string{node.URL}})
	if err != nil {
		t.Fatal(err)
	}
	stdin, toStdin := io.Pipe()
	fromStdout, stdout := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _ = stdout.CloseWithError(relayMCP(ctx, console{in: stdin, out: stdout}, cl, "", "")) }()
	session, err := mcp.NewClient(&mcp.Implementation{Name: "agent"}, nil).Connect(ctx, &mcp.IOTransport{Reader: fromStdout, Writer: toStdin}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	mcp.AddTool(server, &mcp.Tool{Name: "noop"}, func(context.Context, *mcp.CallToolRequest, struct{}) (*mcp.CallToolResult, any, error) {
		return &mcp.CallToolResult{}, nil, nil
	})
	call := &mcp.CallToolParams{Name: "noop"}
	if _, err := session.CallTool(ctx, call); err != nil {
		t.Fatal(err)
	}
	for name, f := range map[string]func(http.ResponseWriter){
		"closed connection": func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"no quorum":         func(w http.ResponseWriter) { w.WriteHeader(http.StatusServiceUnavailable) },
	} {
		fault.Store(&f)
		if _, err := session.CallTool(ctx, call); err == nil || !strings.Contains(err.Error(), "may have taken effect") {
			t.Errorf("%s: the call returned %v", name, err)
		}
		if _, err := session.CallTool(ctx, call); err != nil {
			t.Errorf("%s: the next call returned %v", name, err)
		}
	}
}
