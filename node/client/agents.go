package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Register creates or updates an agent from its manifest.
func (c *Client) Register(ctx context.Context, m api.Manifest) (api.Agent, error) {
	agent, err := post[api.Agent](ctx, c, requestTimeout, "/v1/agents/register", m)
	if err == nil {
		c.registered.Store(true)
	}
	return agent, err
}

// Heartbeat reports that an agent is alive.
func (c *Client) Heartbeat(ctx context.Context, id string, h api.Heartbeat) (api.HeartbeatAck, error) {
	return post[api.HeartbeatAck](ctx, c, requestTimeout, "/v1/agents/"+segment(id)+"/heartbeat", h)
}

// Heartbeats sends heartbeats for many agents in one request, at about a hundredth of the cost of
// separate requests.
func (c *Client) Heartbeats(ctx context.Context, list []api.AgentHeartbeat) (api.HeartbeatsAck, error) {
	return post[api.HeartbeatsAck](ctx, c, requestTimeout, "/v1/agents/heartbeats", api.Heartbeats{Heartbeats: list})
}

// Agent returns an agent.
func (c *Client) Agent(ctx context.Context, id string) (api.Agent, error) {
	return get[api.Agent](ctx, c, requestTimeout, "/v1/agents/"+segment(id), reading(ctx, url.Values{}))
}

// Agents lists a page of agents.
func (c *Client) Agents(ctx context.Context, f api.AgentFilter) (api.AgentPage, error) {
	return get[api.AgentPage](ctx, c, requestTimeout, "/v1/agents", reading(ctx, query("action", f.Action, "target", f.Target, "fleet_id", f.FleetID, "state", f.State,
		"limit", strconv.Itoa(f.Limit), "cursor", f.Cursor)))
}

// Deregister removes an agent.
func (c *Client) Deregister(ctx context.Context, id string) error {
	return c.callWithCutoff(ctx, api.CutoffScope{}, "DELETE", "/v1/agents/"+segment(id), nil, nil)
}

// sessionSilence is the idle timeout of a session: three of the node's ping intervals.
const sessionSilence = 15 * time.Second

var errSilent = errors.New("client: the node stopped responding")

// Session connects an agent to one node and passes the node's events to on, until ctx is done or
// the connection ends. It always returns an error, which is the node's if the node ended the
// session. The caller should reconnect, possibly to another node, with the leases that it holds at
// that time. Session also sends keepalives, so the agent is unresponsive while its process is frozen.
// A silent connection stays open until the next session has opened or ctx is done, so that the agent keeps its leases.
func (c *Client) Session(ctx context.Context, id string, held []api.Held, on func(api.SessionEvent)) error {
	body, err := encode(map[string]any{"held": held})
	if err != nil {
		return err
	}
	c.beginWork()
	agentLife := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := silenceTimer{expire: func() { cancel(errSilent) }}
	silent.restart()
	defer silent.stop()
	at := c.nodes.current()
	err = c.session(ctx, agentLife, at, id, body, func(ev api.SessionEvent) {
		silent.restart()
		on(ev)
	})
	if errors.Is(context.Cause(ctx), errSilent) {
		err = errSilent
	}
	if retryable(err) && (err == errSilent || ctx.Err() == nil) {
		return c.nodes.failover(at, err)
	}
	return err
}

func auditQuery(f api.AuditFilter) url.Values {
	q := query("agent_id", f.AgentID, "verb", f.Verb, "task_id", f.TaskID, "fleet_id", f.FleetID, "regulation_ref", f.RegulationRef, "person", f.Person, "detail", f.Detail,
		"guarantee_level", f.GuaranteeLevel, "session_id", f.SessionID, "action", f.Action, "target", f.Target, "limit", strconv.Itoa(f.Limit), "cursor", f.Cursor)
	if f.Shard >= 0 {
		q.Set("shard", strconv.Itoa(f.Shard))
	}
	if !f.From.IsZero() {
		q.Set("from", f.From.Format(time.RFC3339Nano))
	}
	if !f.To.IsZero() {
		q.Set("to", f.To.Format(time.RFC3339Nano))
	}
	return q
}

// Audit lists a page of records.
func (c *Client) Audit(ctx context.Context, f api.AuditFilter) (api.RecordPage, error) {
	return get[api.RecordPage](ctx, c, requestTimeout, "/v1/audit", reading(ctx, auditQuery(f)))
}

// Export streams audit records from one node to fn, including the bytes that their hashes cover.
func (c *Client) Export(ctx context.Context, f api.AuditFilter, fn func(api.Record) error) error {
	path := "/v1/audit/export"
	if q := auditQuery(f); len(q) > 0 {
		path += "?" + q.Encode()
	}
	resp, err := c.open(ctx, path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	d := json.NewDecoder(bufio.NewReaderSize(resp.Body, 64<<10))
	for {
		var r api.Record
		if err := d.Decode(&r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("client: the export is truncated: %w", err)
		}
		if r.Seq == 0 { // the header, or a root between records
			continue
		}
		if err := fn(r); err != nil {
			return err
		}
	}
}

// AuditExport returns the raw audit log export, up to the given shard sizes. The caller must close
// it.
func (c *Client) AuditExport(ctx context.Context, sizes string) (io.ReadCloser, error) {
	resp, err := c.open(ctx, "/v1/audit/export?sizes="+url.QueryEscape(sizes))
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// AuditText returns a small document under /v1/audit, such as checkpoint, keys or proof.
func (c *Client) AuditText(ctx context.Context, path string) ([]byte, error) {
	resp, err := c.open(ctx, "/v1/audit/"+path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAuditText+1))
	if err == nil && len(b) > maxAuditText {
		err = fmt.Errorf("client: %s exceeds %d bytes", path, maxAuditText)
	}
	return b, err
}

// maxAuditText limits the size of a proof, or of a checkpoint with all its signatures.
const maxAuditText = 1 << 20

// open starts a streaming GET request on the first node that accepts it.
func (c *Client) open(ctx context.Context, path string) (*http.Response, error) {
	return c.openWith(ctx, "GET", path, nil)
}

// openWith is like open, for any request that is safe to repeat.
func (c *Client) openWith(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	var last error
	for range c.nodes.endpoints() {
		at := c.nodes.current()
		resp, err := c.send(ctx, at, method, path, body)
		if err == nil && resp.StatusCode == http.StatusOK {
			return resp, nil
		}
		if err == nil {
			err = c.read(at, resp, nil)
		}
		if ctx.Err() == nil && retryable(err) {
			err = c.nodes.failover(at, err)
		}
		if last = preferAPIError(last, err); !retryable(err) || ctx.Err() != nil {
			break
		}
	}
	return nil, ended(ctx, last)
}

// LedgerHeads returns the head of each shard's audit log on the responding node.
func (c *Client) LedgerHeads(ctx context.Context) ([]api.LedgerHead, error) {
	v, err := get[struct {
		Heads []api.LedgerHead `json:"heads"`
	}](ctx, c, requestTimeout, "/v1/audit/heads", nil)
	return v.Heads, err
}

// LedgerHeadAt returns a shard's tree head at the given record count, as the responding node has
// it.
func (c *Client) LedgerHeadAt(ctx context.Context, shard uint32, size uint64) (api.LedgerHead, error) {
	v, err := get[struct {
		Heads []api.LedgerHead `json:"heads"`
	}](ctx, c, verifyTimeout, "/v1/audit/heads", url.Values{"sizes": {fmt.Sprintf("%d:%d", shard, size)}})
	var e *api.Error
	if errors.As(err, &e) && e.Code == "unknown_parameter" { // older releases return the root only in a proof
		p, err := get[struct {
			Root string `json:"from_root"`
		}](ctx, c, verifyTimeout, "/v1/audit/proof", url.Values{"shard": {fmt.Sprint(shard)}, "from_size": {fmt.Sprint(size)}})
		return api.LedgerHead{Shard: shard, Size: size, Hash: p.Root}, err
	}
	if err == nil && len(v.Heads) != 1 {
		err = api.Errorf(502, 7, "bad_answer", api.RetryNo, "got %d heads, want one", len(v.Heads))
	}
	if err != nil {
		return api.LedgerHead{}, err
	}
	return v.Heads[0], nil
}

// VerifyLedger makes the responding node recompute and verify its audit hash chains.
func (c *Client) VerifyLedger(ctx context.Context) (api.LedgerVerification, error) {
	return get[api.LedgerVerification](ctx, c, verifyTimeout, "/v1/audit/verify", nil)
}

// VerifyLedgerOf is like VerifyLedger, but has the responding node ask the member nodeID.
func (c *Client) VerifyLedgerOf(ctx context.Context, nodeID string) (api.LedgerVerification, error) {
	return get[api.LedgerVerification](ctx, c, verifyTimeout, "/v1/audit/verify", url.Values{"node": {nodeID}})
}

// LedgerHeadOf is like LedgerHeadAt, but has the responding node ask the member nodeID.
func (c *Client) LedgerHeadOf(ctx context.Context, nodeID string, shard uint32, size uint64) (api.LedgerHead, error) {
	v, err := get[api.LedgerVerification](ctx, c, verifyTimeout, "/v1/audit/heads", url.Values{"node": {nodeID}, "sizes": {fmt.Sprintf("%d:%d", shard, size)}})
	if err == nil && len(v.Heads) != 1 {
		err = api.Errorf(502, 7, "bad_answer", api.RetryNo, "got %d heads, want one", len(v.Heads))
	}
	if err != nil {
		return api.LedgerHead{}, err
	}
	return v.Heads[0], nil
}

// Cluster returns the cluster's status.
func (c *Client) Cluster(ctx context.Context) (api.Cluster, error) {
	return get[api.Cluster](ctx, c, requestTimeout, "/v1/cluster", nil)
}

// Doctor returns the layer-by-layer health report.
func (c *Client) Doctor(ctx context.Context) (api.Doctor, error) {
	return get[api.Doctor](ctx, c, requestTimeout, "/v1/doctor", nil)
}

// Events streams audit records to fn as they are applied. It starts after the event with ID after,
// at the beginning if after is "start", or now if after is empty. It runs until ctx is done or fn
// returns an error, and returns that error. If the node fails, Events resumes on the next one. Each
// shard's records are delivered once and in order.
func (c *Client) Events(ctx context.Context, after string, fn func(api.Event) error) error {
	return c.WatchEvents(ctx, api.EventRequest{After: after}, func() {}, fn)
}

// WatchEvents is like [Client.Events], but streams only the records that match the agent, verb, task,
// fleet and session of the request's filter. It calls connected each time that a stream has opened.
func (c *Client) WatchEvents(ctx context.Context, r api.EventRequest, connected func(), fn func(api.Event) error) error {
	after, f := r.After, r.Filter
	filter := query("agent_id", f.AgentID, "verb", f.Verb, "task_id", f.TaskID, "fleet_id", f.FleetID, "session_id", f.SessionID)
	pause := backoff{patience: c.patience}
	for {
		at := c.nodes.current()
		last, err := c.events(ctx, at, after, filter, connected, fn)
		var stop stopped
		switch {
		case errors.As(err, &stop):
			return stop.error
		case ctx.Err() != nil:
			return ctx.Err()
		case !retryable(err):
			return err
		}
		if last != after {
			after, pause = last, backoff{patience: c.patience}
		}
		if err = c.nodes.failover(at, err); !retryable(err) {
			return err
		}
		if !pause.again(ctx, err) {
			return ended(ctx, err)
		}
	}
}

// stopped wraps an error that ends Events without a retry.
type stopped struct{ error }

// events reads one node's event stream and returns the ID to resume from.
func (c *Client) events(ctx context.Context, at *endpoint, after string, filter url.Values, connected func(), fn func(api.Event) error) (string, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(eventSilence, func() { cancel(errSilent) })
	defer silent.Stop()
	path := "/v1/events"
	if filter.Del("from"); after == "start" {
		filter.Set("from", "start")
	}
	if len(filter) > 0 {
		path += "?" + filter.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, "GET", at.url+path, nil)
	if err != nil {
		return after, stopped{err}
	}
	c.head(req.Header)
	if after != "" && after != "start" {
		req.Header.Set("Last-Event-ID", after)
	}
	resp, err := c.do(at, req)
	if err != nil {
		return after, err
	}
	if resp.StatusCode != http.StatusOK {
		return after, c.read(at, resp, nil)
	}
	defer resp.Body.Close()
	connected()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxEventBytes)
	var id, name string
	for lines.Scan() {
		silent.Reset(eventSilence)
		field, value, _ := strings.Cut(lines.Text(), ": ")
		switch field {
		case "id":
			id = value
		case "":
			after = cmp.Or(id, after) // an event without data marks the start of the stream
		case "event":
			name = value
		case "data":
			if name == "end" {
				e := &api.Error{}
				if err := json.Unmarshal([]byte(value), e); err != nil {
					return after, err
				}
				return after, e
			}
			ev := api.Event{ID: id}
			if err := json.Unmarshal([]byte(value), &ev.Record); err != nil {
				return after, stopped{fmt.Errorf("client: event %s: %w", id, err)}
			}
			if err := fn(ev); err != nil {
				return after, stopped{err}
			}
			after = id
		}
	}
	if err := lines.Err(); err != nil {
		return after, err
	}
	return after, io.ErrUnexpectedEOF
}

// eventSilence is the idle timeout of an event stream: three keepalive intervals. maxEventBytes
// limits the length of a line.
const (
	eventSilence  = 45 * time.Second
	maxEventBytes = 1 << 20
)
