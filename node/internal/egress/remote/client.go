package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/dial"
)

// queryTimeout limits every call except SendMessage.
const queryTimeout = 15 * time.Second

// errNotSent marks a request that never got a connection, so the agent cannot have seen it.
var errNotSent = errors.New("cannot connect to the remote agent")

// Client calls one remote agent. It transmits each message at most once.
type Client struct {
	*Remote
	agent   string
	token   string
	queries http.RoundTripper
	sends   http.RoundTripper

	resumeAt atomic.Int64 // Unix milliseconds until which the agent wants no new tasks
}

// NewClient returns a client for a remote agent. It uses only base's transport, so it follows no redirects.
func NewClient(agent string, r *Remote, base *http.Client, token string) *Client {
	c := &Client{Remote: r, agent: agent, token: token, queries: base.Transport, sends: base.Transport}
	if t, ok := base.Transport.(*http.Transport); ok {
		// Each message gets its own connection. Writing to a pooled connection that the agent has closed would
		// leave the outcome unknown, and slow messages would use up the pool.
		t = t.Clone()
		t.DisableKeepAlives, t.MaxConnsPerHost, t.TLSNextProto = true, 0, nil
		c.sends = t
	}
	return c
}

// expiringBody is a request body that yields no data after a deadline. If the node freezes just before a
// send, this stops it from delivering the message later, when it may have lost the lease.
type expiringBody struct {
	io.Reader
	startBy time.Time // zero means no deadline
}

func (b *expiringBody) Read(p []byte) (int, error) {
	if !b.startBy.IsZero() && time.Now().After(b.startBy) {
		return 0, errors.New("the lease was confirmed too long ago to send the message")
	}
	b.startBy = time.Time{}
	return b.Reader.Read(p)
}

func (c *Client) call(ctx context.Context, via http.RoundTripper, method string, params map[string]any, startBy time.Time) (json.RawMessage, error) {
	params["tenant"] = c.Tenant
	body, err := json.Marshal(map[string]any{"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotSent, err)
	}
	var dialed, connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { dialed.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	// The transport cannot rewind this body, so it cannot replay the request.
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL, &expiringBody{bytes.NewReader(body), startBy})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotSent, unwrapURLError(err))
	}
	r.ContentLength = int64(len(body))
	setHeaders(r, c.Header, c.token)
	r.Header.Set("Content-Type", "application/json")
	if trace := api.TraceparentOf(ctx); trace != "" {
		r.Header.Set("Traceparent", trace)
		if state := api.TracestateOf(ctx); state != "" {
			r.Header.Set("Tracestate", state)
		}
	}
	resp, err := via.RoundTrip(r)
	if err != nil && dialed.Load() && !connected.Load() {
		return nil, fmt.Errorf("%w: %w", errNotSent, err)
	}
	if err != nil {
		return nil, fmt.Errorf("no response from the remote agent: %w", err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	if wait := dial.BackoffOf(resp, b, time.Now()); wait.NotDone || wait.Shared {
		if wait.Shared {
			c.resumeAt.Store(time.Now().Add(wait.Delay).UnixMilli())
		}
		return nil, wait.Wrap(fmt.Errorf("the remote agent returned HTTP status %d: %.200q", resp.StatusCode, b))
	}
	if err != nil {
		return nil, fmt.Errorf("incomplete response from the remote agent: %w", err)
	}
	return parseEnvelope(resp.StatusCode, b)
}

// send transmits m and waits for the response until ctx is done. Sending must begin by startBy.
func (c *Client) send(ctx context.Context, m *a2awire.Message, startBy time.Time) (*remoteTask, error) {
	b, err := c.call(ctx, c.sends, "SendMessage", map[string]any{"message": m, "configuration": map[string]any{"returnImmediately": true}}, startBy)
	if err != nil {
		return nil, err
	}
	return parseSent(b)
}

// busyFor returns the time until the agent accepts new tasks, or 0.
func (c *Client) busyFor() time.Duration {
	return max(time.Until(time.UnixMilli(c.resumeAt.Load())), 0)
}

// query calls a method that is safe to repeat, and waits out rate limits.
func (c *Client) query(ctx context.Context, method string, params map[string]any) (json.RawMessage, error) {
	for try := uint64(1); ; try++ {
		limited, cancel := context.WithTimeout(ctx, queryTimeout)
		result, err := c.call(limited, c.queries, method, params, time.Time{})
		cancel()
		wait := dial.BackoffIn(err)
		if !wait.Limited || ctx.Err() != nil {
			route.Sleep(ctx, wait.Delay)
			return result, err
		}
		route.Sleep(ctx, cmp.Or(wait.Delay, dial.Pause(try)))
	}
}

func (c *Client) get(ctx context.Context, id string) (*remoteTask, error) {
	b, err := c.query(ctx, "GetTask", map[string]any{"id": id, "historyLength": 0})
	if err != nil {
		return nil, err
	}
	return parseTask(b, id)
}

// find returns the ID of the first listed task with the given A2A context ID, or "". An empty result does not
// prove that nothing ran, because an agent that responds with a message creates no task.
func (c *Client) find(ctx context.Context, contextID string) (string, error) {
	b, err := c.query(ctx, "ListTasks", map[string]any{"contextId": contextID})
	if err != nil {
		return "", err
	}
	return parseList(a2awire.Canonical(b), contextID)
}

// cancel asks the agent to stop a task. To learn whether the task stopped, call Client.get afterwards.
func (c *Client) cancel(ctx context.Context, id string) {
	_, _ = c.query(ctx, "CancelTask", map[string]any{"id": id})
}
