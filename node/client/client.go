package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/socket"
	"github.com/quorate/quorate/node/client/internal/netdial"
	"github.com/quorate/quorate/node/internal/inproc/host"
	"github.com/quorate/quorate/node/internal/linkwire"
)

// Client is a client of a Quorate cluster. It is safe for concurrent use.
type Client struct {
	nodes      *nodeSet
	http       *http.Client
	tls        *tls.Config
	actor      string
	creator    string // see commandTask
	trace      string
	traceState string
	tokens     *tokenSource
	patience   time.Duration
	lines      bool
	renewals   *renewalBatcher
	dialer     *netdial.Dialer
	host       host.Node // the node in this process that the client belongs to, or nil

	retired    *retiredSessions
	registered atomic.Bool // an agent has registered
	working    atomic.Bool // that agent has finished its start-up; see foreign.go
}

// Config configures a Client. Zero fields take the default.
type Config struct {
	// URLs are the nodes to try, in order; default http://127.0.0.1:7700. Without a scheme, a bare
	// host uses port 7700 and a bare port uses loopback. A single unix:PATH selects a node's admin
	// socket (admin.sock in its data directory).
	//
	// The client discovers the other nodes from responses and fails over to them. It never forgets
	// a configured URL, and skips an unreachable node for a while.
	URLs []string
	// OnlyURLs disables node discovery, for example so that the client never bypasses a proxy.
	OnlyURLs bool
	// StayBehindProxy ignores the node list of a response that has passed a reverse proxy, which is
	// recognized by a Server or Via header. It does not apply to the streams of Work and Submitter.
	StayBehindProxy bool
	// TLS configures https:// connections: the CAs (use authority.Pin for a cluster with a key), a
	// client certificate or a ServerName. The default uses the system's CAs. If TLS is set, URLs
	// without a scheme use https. A discovered node uses the scheme of the node that reported it;
	// without a ServerName, its certificate must cover its listen address.
	TLS   *tls.Config
	Token string // bearer token; white space is ignored; default none
	Actor string // caller name for the audit log; default the remote address
	// Traceparent is the default W3C Trace Context of submitted tasks. A task's own value or
	// api.WithTraceparent overrides it.
	Traceparent string
	Tracestate  string // accompanies Traceparent
	// Lines makes [Client.Work] and [Client.Submitter] use framed connections (package line), which
	// cost both sides less CPU than HTTP/2. The client falls back to HTTP/2 if a node or proxy does
	// not support them.
	Lines bool
	// MaxConns bounds the idle connections kept to each node; default 256.
	MaxConns int
	// Patience is how long a call is retried while no node returns a final response; by default,
	// until its context is done. For a call that waits for work or for a task to finish, the time
	// counts from the first failure.
	Patience time.Duration
	// Dial opens TCP connections to nodes, for example through a tunnel; default a
	// net.Dialer. Its context expires after two seconds. While no node responds, that
	// time doubles after each timeout, up to 30 seconds.
	//
	// Without Dial, the client obeys HTTPS_PROXY and HTTP_PROXY, unless the node is on loopback
	// or in NO_PROXY. It tries the proxy first for https, and last for http.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// DialObeysProxy applies the proxy variables although Dial is set. Dial then opens only
	// the direct connections.
	DialObeysProxy bool
	// TokenFile names a file with the token, unless Token is set. The client follows changes to it. If the cluster
	// refuses a worker's token, the worker waits up to two minutes for a new one.
	TokenFile string
	// ReloadToken returns the current value of Token's source, or "". The client calls it when the cluster refuses its
	// token. It is ignored unless it returns Token in [New], so a program that overrides Token keeps its own.
	ReloadToken func() string
	// ForLink is for package link. The client keeps idle connections for ten minutes instead of one, as a node does after
	// a link's request. It repeats a request if such a connection turns out to be dead.
	ForLink bool
}

// New returns a client for cfg. In the command of a task, which has QUORATE_TASK_ID, the tasks that it creates descend
// from that task. [api.WithCreator] overrides this.
func New(cfg Config) (*Client, error) {
	dialer := newDialer(cfg)
	if len(cfg.URLs) == 0 {
		cfg.URLs = []string{"http://" + defaultAddress}
		dialer.Explain = explainRefusal
	}
	if cfg.MaxConns == 0 {
		cfg.MaxConns = 256
	}
	c := &Client{actor: cfg.Actor, trace: cfg.Traceparent, traceState: cfg.Tracestate, patience: cfg.Patience, lines: cfg.Lines}
	c.tokens = &tokenSource{}
	if err := c.tokens.configure(cfg); err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	c.creator = commandTask()
	c.retired = &retiredSessions{}
	c.renewals = &renewalBatcher{origin: time.Now(), open: map[renewalKey]*renewalBatch{}}
	scheme := "http"
	if cfg.TLS != nil {
		c.tls, scheme = cfg.TLS.Clone(), "https"
		c.tls.NextProtos = withPinHints(c.tls.NextProtos) // a transport for HTTP/2 adds its own protocol
	}
	c.dialer = dialer
	if path, ok := strings.CutPrefix(cfg.URLs[0], "unix:"); ok {
		if len(cfg.URLs) > 1 {
			return nil, fmt.Errorf("client: the socket %q cannot be combined with other URLs", cfg.URLs[0])
		}
		c.dialer = netdial.New(func(ctx context.Context, _, _ string) (net.Conn, error) { return socket.Dial(ctx, path) }, nil)
		cfg.URLs, cfg.OnlyURLs, scheme = []string{"http://localhost"}, true, "http"
	}
	var urls []string
	for _, text := range cfg.URLs {
		u, err := baseURL(text, scheme)
		if err != nil {
			return nil, err
		}
		urls = append(urls, u)
	}
	c.nodes = newNodeSet(urls, cfg.OnlyURLs)
	c.nodes.keepProxy = cfg.StayBehindProxy
	transport := &http.Transport{MaxIdleConnsPerHost: cfg.MaxConns, IdleConnTimeout: time.Minute, DisableCompression: true, TLSClientConfig: c.tls.Clone()}
	c.dialer.Install(transport)
	c.http = &http.Client{Transport: transport, CheckRedirect: c.checkRedirect}
	if cfg.ForLink {
		c.http.Transport = netdial.NewLinkTransport(transport)
	}
	return c, nil
}

// Close closes idle connections.
func (c *Client) Close() {
	c.retired.close("")
	c.http.CloseIdleConnections()
}

// URLs returns the configured and discovered node URLs.
func (c *Client) URLs() (list []string) {
	for _, p := range c.nodes.endpoints() {
		list = append(list, p.url)
	}
	return list
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func encode(in any) ([]byte, error) {
	if in == nil {
		return nil, nil
	}
	b, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	return b, nil
}

// encodeFor returns the body of a request to a path. Only a link's requests have no HTML escapes. The others keep them,
// because a request's digest covers the bytes of its input, and only that digest identifies an erased task's request.
func encodeFor(path string, in any) ([]byte, error) {
	if in != nil && strings.HasPrefix(path, linkwire.PathPrefix) {
		return linkwire.Marshal(in)
	}
	return encode(in)
}

// attempt sends one request to one node.
func (c *Client) attempt(ctx context.Context, within time.Duration, at *endpoint, method, path string, body []byte, out any, header ...string) error {
	impatient := c.patience > 0 && c.patience < nodeWaits
	if waits := within - requestTimeout; waits <= longestWait && impatient && !isLongRunning(ctx) { // ask the node to give up sooner
		wait := c.patience + waits
		header = append(header, "Prefer", "wait="+strconv.Itoa(int((wait+time.Second-1)/time.Second))) // RFC 7240
		within = wait + 2*time.Second
		var cancel context.CancelFunc // the caller chose this limit, so a slow link does not extend it
		ctx, cancel = context.WithTimeoutCause(ctx, within, fmt.Errorf("client: %s did not respond within %v", at.url, within))
		defer cancel()
		within += requestTimeout
	}
	ofLink := strings.HasPrefix(path, linkwire.PathPrefix)
	if ofLink {
		body, header = compressRequest(ctx, body, header)
		within += drainTime(len(body))
	}
	timer := c.startAttempt(ctx, at, within+c.dialer.Slack())
	defer timer.stop()
	req, err := c.request(timer.ctx, at, method, path, body, header...)
	if err != nil {
		return err
	}
	req.Body = timer.track(req.Body, req.ContentLength)
	resp, err := c.do(at, req)
	if err != nil {
		return err
	}
	if ofLink {
		resp.Body = trackedBody{resp.Body, timer}
		return c.readCompressed(at, resp, out)
	}
	resp.Body = timer.track(resp.Body, resp.ContentLength)
	return c.read(at, resp, out)
}

func (c *Client) send(ctx context.Context, at *endpoint, method, path string, body []byte, header ...string) (*http.Response, error) {
	req, err := c.request(ctx, at, method, path, body, header...)
	if err != nil {
		return nil, err
	}
	return c.do(at, req)
}

func (c *Client) request(ctx context.Context, at *endpoint, method, path string, body []byte, header ...string) (*http.Request, error) {
	var r io.Reader
	if body != nil {
		r = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, at.url+path, r)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	c.head(req.Header)
	c.setTrace(ctx, req.Header)
	if creator := api.CreatorOr(ctx, c.creator); creator != "" {
		req.Header.Set(api.CreatorHeader, creator)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return req, nil
}

// setTrace adds the W3C Trace Context of ctx to a request, or else the client's default.
func (c *Client) setTrace(ctx context.Context, h http.Header) {
	parent, state := api.TraceparentOf(ctx), api.TracestateOf(ctx)
	if parent == "" {
		parent, state = c.trace, c.traceState
	}
	if parent == "" {
		return
	}
	h.Set("Traceparent", parent)
	if state != "" && !strings.ContainsFunc(state, func(r rune) bool { return r < ' ' || r > '~' }) { // an invalid one must not fail the request
		h.Set("Tracestate", state)
	}
}

// do sends a request to a node and records any node list in the response.
func (c *Client) do(at *endpoint, req *http.Request) (*http.Response, error) {
	resp, err := c.http.Do(req)
	if err == nil {
		resp.Request = req // not that of a redirect
		c.nodes.recordResponse(at, resp.Header)
		c.dialer.Responded()
	}
	return resp, err
}

// decodeResponse decodes the body b into out, or returns its error.
func decodeResponse(resp *http.Response, b []byte, out any) error {
	if resp.StatusCode >= 300 {
		e := &api.Error{}
		if json.Unmarshal(b, e) != nil || e.Code == "" {
			e = nonNodeError(resp, b)
		}
		return e
	}
	if out == nil || len(b) == 0 {
		return nil
	}
	if raw, ok := out.(*rawBody); ok {
		*raw = b
		return nil
	}
	if err := json.Unmarshal(b, out); err != nil {
		return api.Errorf(502, 2, "unexpected_answer", api.RetryNo, "cannot decode the response: %v", err)
	}
	return nil
}

// nonNodeError converts a response that did not come from a node into an error. It is typically from a
// proxy that could not reach the node, or lost the connection during the request.
func nonNodeError(resp *http.Response, b []byte) *api.Error {
	excerpt := strings.Join(strings.Fields(fmt.Sprintf("%.200s", b)), " ")
	e := api.Errorf(resp.StatusCode, 2, "unexpected_answer", api.RetryNo, "%s: %s", resp.Status, excerpt)
	switch status := resp.StatusCode; {
	case status == http.StatusServiceUnavailable, status == http.StatusTooManyRequests:
		e.Retry = api.RetryLater
	case isServerFailure(status):
		e.Retry = api.RetrySameKey
	case status == http.StatusRequestEntityTooLarge:
		return e.WithHint("raise the proxy's limit on request bodies, such as client_max_body_size in nginx")
	default:
		return e.WithHint("check the address, its scheme and any proxy in between")
	}
	return e.WithHint("the response did not come from a Quorate node: check the proxy in between")
}

// Submit submits one task. It generates an idempotency key if the task has none, so that a retry
// after a lost response is safe.
func (c *Client) Submit(ctx context.Context, spec api.TaskSpec) (api.SubmitVerdict, error) {
	v, _, err := c.SubmitReturningKey(ctx, spec)
	return v, err
}

// SubmitReturningKey is like Submit, but also returns the given or generated idempotency key. After an error with
// [api.RetrySameKey] or [ErrNoAnswer], the task may exist: submit it again with that key.
func (c *Client) SubmitReturningKey(ctx context.Context, spec api.TaskSpec) (api.SubmitVerdict, string, error) {
	if err := validateUTF8(spec); err != nil {
		return api.SubmitVerdict{}, spec.IdempotencyKey, err
	}
	keys := generateKeys([]api.TaskSpec{spec})
	var v api.SubmitVerdict
	err := c.callRevising(ctx, requestTimeout, "POST", "/v1/tasks", &keys.specs[0], &v, func(err error) bool { return keys.revise(0, err) })
	if e, ok := errors.AsType[*api.Error](err); ok {
		dropProposedID(e)
	}
	return v, keys.specs[0].IdempotencyKey, err
}

// SubmitBatch submits up to api.MaxBatch tasks and returns one verdict per task, in order. It
// writes a generated idempotency key into each spec that has none.
func (c *Client) SubmitBatch(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	if err := validateUTF8(specs...); err != nil {
		return nil, err
	}
	keys := generateKeys(specs)
	send := func(specs []api.TaskSpec) ([]api.SubmitVerdict, error) { return c.postTasks(ctx, specs, &keys) }
	verdicts, err := eachRevising(ctx, c, specs, send, func(v api.SubmitVerdict) *api.Error { return v.Error }, keys.revise)
	for _, v := range verdicts {
		dropProposedID(v.Error)
	}
	return verdicts, err
}

func (c *Client) postTasks(ctx context.Context, specs []api.TaskSpec, keys *generatedKeys) ([]api.SubmitVerdict, error) {
	var v struct {
		Tasks []api.SubmitVerdict `json:"tasks"`
	}
	inDoubt := false
	err := c.callRevising(ctx, requestTimeout, "POST", "/v1/tasks", specs, &v, func(err error) bool {
		inDoubt = inDoubt || leavesDoubt(err)
		if mayBeDone(err) {
			keys.keepAll()
		}
		return false
	})
	if inDoubt {
		keepDoubts(v.Tasks)
	}
	return v.Tasks, err
}

func get[T any](ctx context.Context, c *Client, within time.Duration, path string, q url.Values) (v T, err error) {
	if len(q) > 0 {
		path += "?" + q.Encode()
	}
	err = c.call(ctx, within, "GET", path, nil, &v)
	return v, err
}

func post[T any](ctx context.Context, c *Client, within time.Duration, path string, in any) (v T, err error) {
	err = c.call(ctx, within, "POST", path, in, &v)
	return v, err
}

func onlyTrue(b bool) string {
	if b {
		return "true"
	}
	return ""
}

// query builds query parameters from name-value pairs, omitting empty and zero values.
func query(pairs ...string) url.Values {
	q := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" && pairs[i+1] != "0" {
			q.Set(pairs[i], pairs[i+1])
		}
	}
	return q
}

// withOptional adds a parameter to q unless value is nil. Unlike query, it also sends "" and "0".
func withOptional(q url.Values, name string, value *string) url.Values {
	if value != nil {
		q.Set(name, *value)
	}
	return q
}

// reading adds consistency=stale to q if ctx comes from [api.WithStale].
func reading(ctx context.Context, q url.Values) url.Values {
	if api.IsStale(ctx) {
		q.Set("consistency", api.Stale)
	}
	return q
}

// Task returns a task. It waits up to wait (at most a minute) for the task to finish.
func (c *Client) Task(ctx context.Context, id string, wait time.Duration) (api.Task, error) {
	q := url.Values{}
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.Task](ctx, c, requestTimeout+wait, "/v1/tasks/"+url.PathEscape(id), reading(ctx, q))
}

// Wait blocks until a task finishes or ctx is done, and returns the task.
func (c *Client) Wait(ctx context.Context, id string) (api.Task, error) {
	wait := 30 * time.Second
	if c.patience > 0 { // a node reports a lost quorum only after the wait
		wait = min(wait, max(c.patience, time.Second))
	}
	for {
		t, err := c.Task(ctx, id, wait)
		if err != nil || t.CompletedAt != nil || ctx.Err() != nil {
			return t, err
		}
	}
}

// Why explains a task's state and why it is waiting.
func (c *Client) Why(ctx context.Context, id string) (api.Why, error) {
	return get[api.Why](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/why", nil)
}

// Cancel cancels a task.
func (c *Client) Cancel(ctx context.Context, id, reason string) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/cancel", map[string]string{"reason": reason})
}

// Retry requeues a task that finished without completing.
func (c *Client) Retry(ctx context.Context, id string) (api.Task, error) {
	return c.retryTask(ctx, id, struct{}{})
}

// retryTask sends the key in a header, because older nodes would reject an unknown field.
func (c *Client) retryTask(ctx context.Context, id string, choice any) (t api.Task, err error) {
	err = c.call(ctx, requestTimeout, "POST", "/v1/tasks/"+url.PathEscape(id)+"/retry", choice, &t, "Idempotency-Key", newKey())
	return t, err
}

// Erase deletes the payload of a finished task.
func (c *Client) Erase(ctx context.Context, id, reason string) (api.Task, error) {
	return post[api.Task](longRunning(ctx), c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/erase", map[string]string{"reason": reason})
}

// Lease leases ready tasks for an agent.
func (c *Client) Lease(ctx context.Context, req api.LeaseRequest) (api.Leases, error) {
	c.beginWork()
	return post[api.Leases](ctx, c, requestTimeout+time.Duration(req.WaitSeconds*float64(time.Second)), "/v1/leases", req)
}

// Renew extends a lease. Start and Progress also extend it.
func (c *Client) Renew(ctx context.Context, id string, cl api.Claim) (api.Renewal, error) {
	return post[api.Renewal](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/renew", cl)
}

// Start marks a leased task as running.
func (c *Client) Start(ctx context.Context, id string, cl api.Claim) (api.Renewal, error) {
	return post[api.Renewal](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/start", cl)
}

// Progress reports progress on a leased task.
func (c *Client) Progress(ctx context.Context, id string, cl api.Claim) (api.Renewal, error) {
	return post[api.Renewal](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/progress", cl)
}

// Settle reports the outcomes of up to api.MaxBatch leased tasks and returns one verdict per task,
// in order.
func (c *Client) Settle(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error) {
	return each(ctx, c, list, func(list []api.Settlement) ([]api.SettleVerdict, error) {
		verdicts, err := c.postSettlements(ctx, agentID, list)
		hasPatch := slices.ContainsFunc(list, func(s api.Settlement) bool { return s.OutputPatch != "" })
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" && hasPatch { // a node of an older release
			list = slices.Clone(list)
			for i := range list {
				list[i].OutputPatch = ""
			}
			return c.postSettlements(ctx, agentID, list)
		}
		return verdicts, err
	}, func(v api.SettleVerdict) *api.Error { return v.Error })
}

func (c *Client) postSettlements(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error) {
	var v struct {
		Outcomes []api.SettleVerdict `json:"outcomes"`
	}
	inDoubt := false
	body := map[string]any{"agent_id": agentID, "outcomes": list}
	err := c.callRevising(ctx, requestTimeout, "POST", "/v1/leases/settle", body, &v, func(err error) bool {
		inDoubt = inDoubt || leavesDoubt(err)
		return false
	})
	if inDoubt {
		for i := range v.Outcomes {
			keepDoubt(v.Outcomes[i].Error)
		}
	}
	return v.Outcomes, err
}
