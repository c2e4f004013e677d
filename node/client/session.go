package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/processid"
)

// A node takes the close of a session for the agent's exit, and ends its leases. A silent connection may still work in
// the other direction, so it stays open until its successor has delivered an event, or the agent stops.

// maxRetiredSessions limits the connections that an agent keeps open during one outage.
const maxRetiredSessions = 16

// retiredSessions holds the connections that are open, but no longer read.
type retiredSessions struct {
	mu      sync.Mutex
	closers map[string][]func() // by agent, oldest first
}

// add keeps a connection open, at most until agentLife is done.
func (r *retiredSessions) add(agentLife context.Context, agent string, closeConn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closers == nil {
		r.closers = map[string][]func(){}
	}
	list := r.closers[agent]
	if len(list) == maxRetiredSessions { // the oldest stays: it may be the only one that has reached a node
		list[1]()
		list = append(list[:1], list[2:]...)
	}
	stop := context.AfterFunc(agentLife, closeConn)
	r.closers[agent] = append(list, func() {
		stop()
		closeConn()
	})
}

// close closes the connections of an agent, or all of them if agent is empty.
func (r *retiredSessions) close(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, list := range r.closers {
		if agent != "" && id != agent {
			continue
		}
		for _, closeConn := range list {
			closeConn()
		}
		delete(r.closers, id)
	}
}

// session passes a session's events to on. If ctx ends before agentLife does, the connection is retired.
func (c *Client) session(ctx, agentLife context.Context, at *endpoint, id string, body []byte, on func(api.SessionEvent)) error {
	var keepalives, reader sync.WaitGroup
	defer keepalives.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	keepalives.Go(func() { c.sendKeepalives(ctx, id) }) // before the response, which a proxy may buffer
	conn, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	closeConn := func() {
		disconnect()
		reader.Wait()
	}
	events, ended := make(chan api.SessionEvent), make(chan error, 1)
	reader.Go(func() {
		ended <- c.readSession(conn, at, id, body, func(ev api.SessionEvent) {
			select {
			case events <- ev:
			case <-ctx.Done():
			}
		})
	})
	for {
		select {
		case ev := <-events:
			c.retired.close(id)
			on(ev)
		case err := <-ended:
			closeConn()
			return err
		case <-ctx.Done():
			if agentLife.Err() == nil {
				c.retired.add(agentLife, id, closeConn)
			} else {
				closeConn()
			}
			return fmt.Errorf("client: session: %w", context.Cause(ctx))
		}
	}
}

func (c *Client) readSession(ctx context.Context, at *endpoint, id string, body []byte, on func(api.SessionEvent)) error {
	req, err := c.request(ctx, at, "POST", "/v1/agents/"+segment(id)+"/session", body, api.KeepalivesHeader, "true")
	if err != nil {
		return err
	}
	if process := processid.From(ctx); process != "" {
		req.Header.Set(api.ProcessHeader, process)
	}
	resp, err := c.do(at, withSourcePort(req))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return cmp.Or(c.read(at, resp, nil), errSilent)
	}
	defer resp.Body.Close()
	lines := json.NewDecoder(resp.Body)
	for {
		var ev api.SessionEvent
		if err := lines.Decode(&ev); err != nil {
			return fmt.Errorf("client: session: %w", err)
		}
		if ev.Type == "end" && ev.Error != nil {
			return c.reclassify(ev.Error, bearerOf(req))
		}
		if ev.Type != "" { // otherwise it is a proxy's page
			on(ev)
		}
	}
}
