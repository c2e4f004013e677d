package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// bearerTransport adds the login's token to requests, so that the token never appears in an agent's
// settings.
type bearerTransport struct {
	next  http.RoundTripper
	token string
}

func (b bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

// releaseCutoff adds a cutoff header to release_files tool calls. The header keeps a delayed call from
// releasing a reservation that was made after the call was sent.
type releaseCutoff struct {
	next http.RoundTripper
	cl   *client.Client
}

func (c releaseCutoff) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil {
		return c.next.RoundTrip(r)
	}
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	if bytes.Contains(body, []byte(`"release_files"`)) { // other tools ignore the header
		// If no node returns a cutoff, send the call anyway; it will report the failure.
		if cutoff, _ := c.cl.Cutoff(r.Context(), api.CutoffScope{}); cutoff != "" {
			r.Header.Set(api.CutoffHeader, cutoff)
		}
	}
	return c.next.RoundTrip(r)
}

// unclosed wraps standard input and output with a no-op Close.
type unclosed struct {
	io.Reader
	io.Writer
}

func (unclosed) Close() error { return nil }

// relayMCP relays MCP messages between standard input and output and the cluster, adding TLS, the
// token, the working tree and the task of the client's runner, if any.
func relayMCP(ctx context.Context, con console, cl *client.Client, token, task string) error {
	here, err := (&mcp.IOTransport{Reader: unclosed{Reader: con.in}, Writer: unclosed{Writer: con.out}}).Connect(ctx)
	if err != nil {
		return err
	}
	there, err := (&mcp.StreamableClientTransport{Endpoint: "http://cluster/mcp", DisableStandaloneSSE: true,
		HTTPClient: &http.Client{Transport: bearerTransport{releaseCutoff{withWorkspace(ctx, cl.Relay(), task), cl}, token}}}).Connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	pass := func(from mcp.Connection, write func(context.Context, jsonrpc.Message) error) {
		for {
			m, err := from.Read(ctx)
			if err == nil {
				err = write(ctx, m)
			}
			if err != nil {
				cancel(err)
				return
			}
		}
	}
	// A lost request fails only that call. After a permanent failure, reading from the cluster ends the session.
	go pass(here, func(ctx context.Context, m jsonrpc.Message) error {
		err := there.Write(ctx, m)
		if call, ok := m.(*jsonrpc.Request); ok && err != nil && call.IsCall() {
			return here.Write(ctx, &jsonrpc.Response{ID: call.ID, Error: callError(err)})
		}
		return nil
	})
	go pass(there, here.Write)
	<-ctx.Done()
	err = errors.Join(here.Close(), there.Close())
	if cause := context.Cause(ctx); !errors.Is(cause, io.EOF) && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// rejectedByTransport is the JSON-RPC code with which the MCP library marks its own HTTP failures.
const rejectedByTransport = -32005

// callError returns the node's JSON-RPC error if err contains one, and otherwise reports an unknown outcome.
func callError(err error) *jsonrpc.Error {
	if e, ok := errors.AsType[*jsonrpc.Error](err); ok && e.Code != rejectedByTransport {
		return e
	}
	return &jsonrpc.Error{Code: jsonrpc.CodeInternalError, Message: "L2 no_answer: the call may have taken effect; check its result, then retry: " + err.Error()}
}
