package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	streamSilence  = 25 * time.Second // a node sends a heartbeat every 10 s
	maxStreamEvent = 32 << 20         // a line; the end event has the task's result
)

// Stream calls fn for each event of a task's stream, and returns nil after the end event. It starts after the event
// with the ID after, or at the beginning if that is empty. If a node fails, Stream resumes at the next one, without
// losing or repeating an event. An error from fn ends the stream and is returned.
func (c *Client) Stream(ctx context.Context, id, after string, fn func(api.StreamEvent) error) error {
	pause := backoff{patience: c.patience}
	for {
		at := c.nodes.current()
		connected, err := c.readStream(ctx, at, id, &after, fn)
		var stop stopped
		switch {
		case err == nil:
			return nil
		case errors.As(err, &stop):
			return stop.error
		case ctx.Err() != nil:
			return ctx.Err()
		case !retryable(err):
			return err
		case connected:
			pause = backoff{patience: c.patience}
		}
		if err = c.nodes.failover(at, err); !retryable(err) {
			return err
		}
		if !pause.again(ctx, err) {
			return ended(ctx, err)
		}
	}
}

// readStream reads a task's stream from one node, and keeps the ID of the last event in after.
func (c *Client) readStream(ctx context.Context, at *endpoint, id string, after *string, fn func(api.StreamEvent) error) (connected bool, _ error) {
	resp, err := c.openWatched(ctx, at, streamSilence, "/v1/tasks/"+url.PathEscape(id)+"/stream", "Last-Event-ID", *after)
	if err != nil {
		return false, err
	}
	if resp.StatusCode != http.StatusOK {
		return false, c.read(at, resp, nil) // 204 follows the end
	}
	defer resp.Body.Close()
	return true, scanStream(resp.Body, func(e api.StreamEvent) error {
		*after = e.ID
		return fn(e)
	})
}

// scanStream decodes server-sent events until the end event. It skips events of an unknown type.
func scanStream(r io.Reader, fn func(api.StreamEvent) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxStreamEvent)
	var e api.StreamEvent
	var data string
	for lines.Scan() {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); {
		case field == "id":
			e.ID = value
		case field == "event":
			e.Type = value
		case field == "data":
			data = value
		case len(lines.Bytes()) == 0: // only a blank line proves that the event is whole
			known, err := decodeStreamData(&e, []byte(data))
			if known && err == nil {
				err = fn(e)
			}
			if err != nil {
				return stopped{err}
			} else if e.End != nil {
				return nil
			}
			e, data = api.StreamEvent{}, ""
		}
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return stopped{fmt.Errorf("client: a stream event exceeds %d bytes", maxStreamEvent)}
	} else if err != nil {
		return err
	}
	return io.ErrUnexpectedEOF
}

func decodeStreamData(e *api.StreamEvent, data []byte) (known bool, err error) {
	switch e.Type {
	case api.StreamEventText, api.StreamEventReset:
		var t api.StreamText
		err = json.Unmarshal(data, &t)
		e.Name, e.Text = t.Step, t.Text
	case api.StreamEventStep, api.StreamEventQuestion:
		e.Step = new(api.Step)
		err = json.Unmarshal(data, e.Step)
		e.Name = e.Step.Name
	case api.StreamEventEnd:
		e.End = new(api.StreamEnd)
		err = json.Unmarshal(data, e.End)
	default:
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("client: %s event: %w", e.Type, err)
	}
	return true, nil
}

// openWatched sends a GET request whose response may last long. The request fails if the node sends nothing for the given
// time while the caller waits. header alternates names and values; empty values are omitted.
func (c *Client) openWatched(ctx context.Context, at *endpoint, silence time.Duration, path string, header ...string) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := c.request(ctx, at, http.MethodGet, path, nil)
	if err != nil {
		cancel(nil)
		return nil, stopped{err}
	}
	for i := 0; i < len(header); i += 2 {
		if header[i+1] != "" {
			req.Header.Set(header[i], header[i+1])
		}
	}
	timer := time.AfterFunc(silence, func() { cancel(errSilent) })
	resp, err := c.do(at, req)
	if timer.Stop(); err != nil {
		cancel(nil)
		return nil, err
	}
	resp.Body = &watchedBody{resp.Body, timer, silence, cancel}
	return resp, nil
}

// watchedBody runs a timer during each read.
type watchedBody struct {
	io.ReadCloser
	timer   *time.Timer
	silence time.Duration
	cancel  context.CancelCauseFunc
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.silence)
	defer b.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b *watchedBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// Ticket creates an expiring URL with which a browser reads a task's stream and files, without a token.
// With [api.TicketScopeProgress], it reads only the streamed text, the published values and the final state.
func (c *Client) Ticket(ctx context.Context, id string, r api.TicketRequest) (api.Ticket, error) {
	var base string
	var t api.Ticket
	body, err := encode(r)
	if err != nil {
		return t, err
	}
	path := "/v1/tasks/" + url.PathEscape(id)
	err = c.atAnyNode(ctx, func(at *endpoint) error {
		base = at.url
		return c.attempt(ctx, requestTimeout, at, http.MethodPost, path+"/tickets", body, &t)
	})
	if err == nil && t.Scope != r.Scope {
		return api.Ticket{}, fmt.Errorf("client: the node ignored the ticket's scope %q; upgrade the cluster", r.Scope)
	}
	if err == nil { // behind a proxy, the node may not know its public address
		t.URL = base + path + "/stream?ticket=" + t.Ticket
	}
	return t, err
}

// atAnyNode calls try with one node after another until it returns nil or a final error.
func (c *Client) atAnyNode(ctx context.Context, try func(*endpoint) error) error {
	for r := (backoff{patience: c.patience}); ; {
		var last error
		for range c.nodes.endpoints() {
			at := c.nodes.current()
			err := try(at)
			if stop := (stopped{}); errors.As(err, &stop) {
				return stop.error
			} else if err == nil || !retryable(err) {
				return err
			}
			if last = preferAPIError(last, err); ctx.Err() != nil {
				return ended(ctx, last)
			} else if overQuota(err) { // every node would give the same answer
				break
			}
			if err = c.nodes.failover(at, err); !retryable(err) {
				return err
			}
		}
		if !r.again(ctx, last) {
			return ended(ctx, last)
		}
	}
}
