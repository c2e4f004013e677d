package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/wire"
)

// A stream needs an upgraded connection or HTTP/2 all the way to the node. Behind a reverse proxy that
// passes neither, such as nginx by default, a pollLink carries the same messages over HTTP requests.

// errNoStreams indicates that an address serves HTTP requests, but cannot carry a stream.
var errNoStreams = errors.New("client: a proxy in front of the node does not pass streams")

// rejectWithin separates a server that rejects HTTP/2 from one that does not respond.
const rejectWithin = 4 * time.Second

// checkHTTP2 returns nil if HTTP/2 requests reach the node at base as such, and errNoStreams if a proxy
// prevents that. Opening a stream would not show it, because a proxy may wait for the end of the
// request's body without responding.
func (l *streamConn) checkHTTP2(ctx context.Context, c *Client, base, path string) error {
	if l.http2At == base && time.Since(l.http2Checked) < upgradeRetryInterval {
		return nil
	}
	began := time.Now()
	downgraded, err := c.probe(ctx, l.http, base+path)
	if err != nil && !undelivered(err) && time.Since(began) < rejectWithin {
		http1, http1Err := c.probe(ctx, c.http, base+path)
		if page, ok := errors.AsType[*api.Error](http1Err); ok {
			return page
		}
		// At start-up, the TLS alert of a proxy without HTTP/2 would pass for an untrusted node.
		rejectsHTTP2 := http1Err == nil && handshake(err) && !c.working.Load()
		if !http1 && !rejectsHTTP2 {
			return err
		}
		if downgraded, err = c.probe(ctx, l.http, base+path); err != nil { // again, since the node may have just started
			return errNoStreams
		}
	}
	switch {
	case err != nil:
		return err
	case downgraded:
		return errNoStreams
	}
	l.http2At, l.http2Checked = base, time.Now()
	return nil
}

// probe sends a GET request to a stream's URL, which opens no stream. It reports whether the request
// reached the node as HTTP/1, or was rejected behind a proxy, where polling reports the cause.
func (c *Client) probe(ctx context.Context, via *http.Client, url string) (http1 bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+c.dialer.Slack())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}
	c.head(req.Header)
	resp, err := via.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))                 // only for an error message
	switch proxied := resp.Header.Get("Server") != ""; resp.StatusCode { // nodes send no Server header
	case http.StatusHTTPVersionNotSupported:
		return true, nil
	case http.StatusUnauthorized, http.StatusForbidden:
		return proxied, nil
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout, http.StatusTooManyRequests:
		if proxied {
			return false, nonNodeError(resp, b)
		}
	}
	return false, nil
}

// pollLink is a link whose other end is a goroutine that sends HTTP requests.
type pollLink[Out, In any] struct {
	c  *Client
	at *endpoint

	up   chan *Out
	down chan *In

	ctx          context.Context // ends with the link; Receive returns its cause
	fail         context.CancelCauseFunc
	sending      context.Context // ends at CloseRequest
	closeRequest context.CancelFunc
	done         chan struct{} // closed when the goroutine has returned
}

// newPollLink runs serve in a goroutine that CloseResponse waits for.
func newPollLink[Out, In any](ctx context.Context, c *Client, at *endpoint, serve func(*pollLink[Out, In]) error) *pollLink[Out, In] {
	l := &pollLink[Out, In]{c: c, at: at, up: make(chan *Out), down: make(chan *In), done: make(chan struct{})}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	l.sending, l.closeRequest = context.WithCancel(l.ctx)
	go func() {
		defer close(l.done)
		l.fail(cmp.Or(serve(l), io.EOF))
	}()
	return l
}

// Send implements link.
func (l *pollLink[Out, In]) Send(m *Out) error {
	if m == nil {
		return nil // Connect streams use Send(nil) to flush their headers
	}
	select {
	case l.up <- m:
		return nil
	case <-l.ctx.Done():
		return io.EOF // Receive returns the cause
	}
}

// Receive implements link.
func (l *pollLink[Out, In]) Receive() (*In, error) {
	select {
	case m := <-l.down:
		return m, nil
	case <-l.ctx.Done():
		return nil, context.Cause(l.ctx)
	}
}

// ResponseHeader implements link. The client has already seen each response's header.
func (l *pollLink[Out, In]) ResponseHeader() http.Header { return nil }

// CloseRequest implements link.
func (l *pollLink[Out, In]) CloseRequest() error {
	l.closeRequest()
	return nil
}

// CloseResponse implements link.
func (l *pollLink[Out, In]) CloseResponse() error {
	l.fail(context.Canceled)
	<-l.done
	return nil
}

// next returns the next message from Send, or nil if there will be none.
func (l *pollLink[Out, In]) next() *Out {
	select {
	case m := <-l.up:
		return m
	case <-l.sending.Done():
		return nil
	}
}

// deliver passes m to Receive, unless the link has ended.
func (l *pollLink[Out, In]) deliver(m *In) bool {
	select {
	case l.down <- m:
		return true
	case <-l.ctx.Done():
		return false
	}
}

// post sends one request without retries. The node may hold it for the duration wait.
func (l *pollLink[Out, In]) post(ctx context.Context, wait time.Duration, path string, in, out any) error {
	body, err := encode(in)
	if err != nil {
		return api.Errorf(400, 2, "malformed", api.RetryNo, "%v", err)
	}
	return l.c.attempt(ctx, requestTimeout+wait, l.at, http.MethodPost, path, body, out)
}

// inParts sends a batch and returns one verdict per item. It halves a batch that is rejected as a whole
// for its size or form, so that one item affects only itself. failed converts a part's error to a verdict.
func inParts[I, V any](items []I, send func([]I) ([]V, error), failed func(error) V) []V {
	verdicts, err := send(items)
	if err == nil && len(verdicts) != len(items) {
		err = api.Errorf(502, 2, "unexpected_answer", api.RetryNo, "got %d verdicts for %d items", len(verdicts), len(items))
	}
	if err == nil {
		return verdicts
	}
	if e, ok := errors.AsType[*api.Error](err); ok && len(items) > 1 &&
		(e.Status == http.StatusRequestEntityTooLarge || e.Status == http.StatusBadRequest || e.Status == http.StatusUnprocessableEntity) {
		half := len(items) / 2
		return append(inParts(items[:half], send, failed), inParts(items[half:], send, failed)...)
	}
	verdicts = make([]V, len(items))
	for i := range verdicts {
		verdicts[i] = failed(err)
	}
	return verdicts
}

// pollSubmissions serves a Submitter, one batch at a time. It ends the link if a batch may not have arrived.
func pollSubmissions(l *pollLink[wire.SubmitRequest, wire.SubmitResponse]) error {
	send := func(specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
		var v struct {
			Tasks []api.SubmitVerdict `json:"tasks"`
		}
		err := l.post(l.ctx, 0, "/v1/tasks", specs, &v)
		return v.Tasks, err
	}
	for m := l.next(); m != nil; m = l.next() {
		var specs []api.TaskSpec
		for _, part := range m.Tasks {
			specs = append(specs, part...)
		}
		var broken error
		verdicts := inParts(specs, send, func(err error) api.SubmitVerdict {
			e, ok := errors.AsType[*api.Error](err)
			if !ok || mayBeDone(err) {
				broken = err
				return api.SubmitVerdict{Error: e}
			}
			return api.SubmitVerdict{Error: new(*e)} // each caller may correct its own; see keepDoubt
		})
		if broken != nil {
			return broken
		}
		l.deliver(&wire.SubmitResponse{Seq: m.Seq, Verdicts: verdicts})
	}
	return nil
}
