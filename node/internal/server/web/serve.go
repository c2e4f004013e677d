package web

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/linkwire"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits on request headers.
const (
	maxActorBytes     = 256
	maxRequestIDBytes = 64
)

// oneLimit returns the body size limit for a single task: two payloads of the maximum size, plus
// bodySlack.
func (s *server) oneLimit() int64 { return int64(2*s.cfg.MaxPayloadBytes + bodySlack) }

// minBodyBytes fits the values whose limits do not depend on the payload limit, such as a signal, a checkpoint or a
// price table.
const minBodyBytes = 2*api.MaxStepValueBytes + bodySlack

// bodyLimit returns the body size limit of a request that is neither a submission nor a batch.
func (s *server) bodyLimit() int64 { return max(s.oneLimit(), minBodyBytes) }

// authorize authenticates the request and authorizes it for o.
func (s *server) authorize(r *http.Request, o *ops.Operation) (ctx context.Context, leave func(), err error) {
	if s.cfg.Authenticator == nil {
		return r.Context(), func() {}, nil
	}
	return s.cfg.Authenticator.Enter(r, o)
}

// requireAuth wraps next so that it serves only callers authorized for o.
func (s *server) requireAuth(o *ops.Operation, next http.Handler) http.Handler {
	if s.cfg.Authenticator == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, leave, err := s.authorize(r, o)
		if err != nil {
			s.fail(w, err)
			return
		}
		defer leave()
		next.ServeHTTP(w, r.WithContext(ctx))
		s.failIfInterrupted(ctx, w)
	})
}

func (s *server) handler(o operation) http.Handler {
	limit := s.bodyLimit()
	if o.Size != ops.One {
		limit = int64(s.cfg.MaxBatchBytes)
	}
	ofLink := strings.HasPrefix(o.Path, linkwire.PathPrefix) // its line may be thin
	serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := o.parameters(r); err != nil {
			s.fail(w, err)
			return
		}
		if o.Stale {
			var err error
			if r, err = consistent(w, r); err != nil {
				s.fail(w, err)
				return
			}
		}
		r = traced(r)
		stream := o.Size == ops.Lines && isLines(r) || o.Name == uploadOperation
		if ofLink {
			negotiateGzip(w, r, limit)
			negotiateHeader(w, r)
		}
		b := &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, each: stream || ofLink}
		r.Body = b
		if o.Name != uploadOperation { // an upload retains one part at a time
			b.meter = s.cfg.Bytes.Meter()
			defer func() { s.cfg.Bytes.Give(b.meter.Done()) }()
		}
		if !stream { // streams are limited per line, not in total
			r.Body = http.MaxBytesReader(w, b, limit)
		}
		if err := o.handleWithTimeout(s, w, r); err != nil {
			s.failRequest(r.Context(), w, ops.Denied(r.Context(), o.Name, err))
		} else if ofLink && r.ProtoMajor == 1 {
			liveness.From(r.Context()).KeepForLink()
		}
	})
	h := s.requireAuth(&o.Operation, serve)
	if o.takesTicket() {
		return s.withTicket(o, serve, h)
	}
	if o.Ends || o.Keyed {
		return withCutoff(h)
	}
	return h
}

// handleWithTimeout handles a request. If the request has a header such as "Prefer: wait=2" (RFC 7240), that
// number of seconds is the timeout. Streams ignore the header.
func (o *operation) handleWithTimeout(s *server, w http.ResponseWriter, r *http.Request) error {
	wait, ok := strings.CutPrefix(r.Header.Get("Prefer"), "wait=")
	n, err := strconv.ParseUint(wait, 10, 16)
	if !ok || err != nil || o.Size == ops.Lines && isLines(r) || media[o.Name] != "" || o.Name == uploadOperation {
		return o.handle(s, w, r)
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Duration(n)*time.Second)
	defer cancel()
	if err = o.handle(s, w, r.WithContext(ctx)); errors.Is(err, context.DeadlineExceeded) && !errors.As(err, new(*api.Error)) {
		return problem.RequestTimeout(n)
	}
	return err
}

// parameters rejects unknown query parameters and repeated single-value ones.
func (o *operation) parameters(r *http.Request) error {
	if r.URL.RawQuery == "" || o.Loose {
		return nil
	}
	for q, values := range r.URL.Query() {
		if q == consistency && o.Stale {
			continue
		}
		i := slices.IndexFunc(o.Query, func(p ops.Parameter) bool { return p.Name == q })
		switch {
		case i < 0:
			return problem.UnknownParameter.Errorf("%s has no parameter %s", o.Path, excerpt([]byte(q))).WithHint("valid parameters: %s", o.parameterNames())
		case len(values) > 1 && !o.Query[i].Many:
			return problem.BadParameter.Errorf("%s appears %d times", q, len(values)).WithHint("send it only once")
		}
	}
	return nil
}

// parameterNames returns the operation's query parameter names, separated by commas.
func (o *operation) parameterNames() string {
	var list []string
	for _, p := range o.Query {
		list = append(list, p.Name)
	}
	if o.Stale {
		list = append(list, consistency)
	}
	if len(list) == 0 {
		return "none"
	}
	return strings.Join(list, ", ")
}

// outer is the middleware for all requests. It assigns a request ID, rejects cross-origin requests,
// forwards a gateway's requests, and converts panics and unknown routes to problem responses.
func (s *server) outer(mux *http.ServeMux) http.Handler {
	foreign := http.NewCrossOriginProtection()
	foreign.AddInsecureBypassPattern(callbackRoute) // it ignores cookies, and some providers send an Origin header
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if s.cfg.Streams != nil && strings.HasPrefix(r.URL.Path, s.cfg.StreamPrefix) && foreign.Check(r) == nil {
			if len(s.node.Gateway()) > 0 {
				s.gateway.ServeHTTP(rw, r)
			} else {
				s.cfg.Streams.ServeHTTP(rw, r)
			}
			return
		}
		w := &reply{ResponseWriter: rw, rc: http.NewResponseController(rw), timeout: s.cfg.WriteTimeout, http2: r.ProtoMajor == 2, conn: liveness.From(r.Context())}
		defer w.end()
		id := requestID(r)
		w.Header().Set("X-Request-Id", id)
		if r.Method != http.MethodPost && r.URL.Path != cardPath {
			w.Header()["Cache-Control"] = noStore
		}
		if s.cfg.Logger.Enabled(r.Context(), slog.LevelDebug) {
			began := time.Now()
			defer func() { s.access(r, w, id, began) }()
		}
		defer s.recovered(w, r, id)
		if err := foreign.Check(r); err != nil {
			s.fail(w, problem.CrossOrigin.Errorf("cross-origin request rejected: %v", err))
			return
		}
		if forwardedByGateway(r.URL.Path) && len(s.node.Gateway()) > 0 {
			r.Header.Set("X-Request-Id", id)
			_ = w.rc.EnableFullDuplex() // a bulk submit responds while it reads; test recorders do not support this
			s.forward(w, r)
			return
		}
		if s.cfg.Proxy != nil && strings.HasPrefix(r.URL.Path, s.cfg.ProxyPrefix) { // bypass the mux, which would clean the path
			s.proxied(w, r)
			return
		}
		if _, pattern := mux.Handler(r); pattern == "" {
			s.noRoute(w, r, mux)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// longestSDKWaitMillis is the longest wait that a proxy client is asked to sleep through.
const longestSDKWaitMillis = 60_000

// proxied serves a credential proxy call. The body timeout applies to each read.
func (s *server) proxied(w http.ResponseWriter, r *http.Request) {
	if r.Body != http.NoBody {
		r.Body = &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, each: true}
	}
	if err := s.cfg.Proxy(w, r); err != nil {
		e := asError(err)
		// Model SDKs retry every 429 and sleep for the whole Retry-After, unless this header forbids it.
		if e.Status == http.StatusTooManyRequests && (e.Retry != api.RetryLater || e.After > longestSDKWaitMillis) {
			w.Header().Set("X-Should-Retry", "false")
		}
		writeProblem(w, e, problem.ProxyBody(e))
	}
}

// cardPath is the path of the A2A agent card.
const cardPath = "/.well-known/agent-card.json"

// forwardedByGateway reports whether a gateway forwards path to a member.
func forwardedByGateway(path string) bool {
	return strings.HasPrefix(path, "/v1/") || strings.HasPrefix(path, "/ui/") || strings.HasPrefix(path, "/wwa/") || strings.TrimSuffix(path, "/") == "/mcp" || isA2A(path)
}

func isA2A(path string) bool { return path == "/a2a" || path == "/a2a/" || path == cardPath }

// noStore prevents intermediate caches from serving stale reads.
var noStore = []string{"no-store"}

// requestID returns the request's X-Request-Id if it is valid, or a new ID.
func requestID(r *http.Request) string {
	id := r.Header.Get("X-Request-Id")
	printable := func(c rune) bool { return c > ' ' && c < 0x7f }
	if id == "" || len(id) > maxRequestIDBytes || strings.ContainsFunc(id, func(c rune) bool { return !printable(c) }) {
		return rand.Text()
	}
	return id
}

func (s *server) access(r *http.Request, w *reply, id string, began time.Time) {
	s.cfg.Logger.LogAttrs(context.WithoutCancel(r.Context()), slog.LevelDebug, "request", slog.String("layer", "L2"), slog.String("method", r.Method),
		slog.String("path", r.URL.Path), slog.Int("status", w.status), slog.Duration("took", time.Since(began)), slog.String("by", actor(r)), slog.String("request_id", id))
}

// recovered converts a panic to a problem response. If the response has already started, recovered aborts the
// response so that the client sees the truncation.
func (s *server) recovered(w *reply, r *http.Request, id string) {
	p := recover()
	if p == nil {
		s.failIfInterrupted(r.Context(), w)
		return
	}
	if p == http.ErrAbortHandler { //nolint:errorlint // net/http compares it so
		w.abort(r)
	}
	_ = contain.Report(s.cfg.Logger.With("path", r.URL.Path, "request_id", id), "HTTP request", p)
	if w.status != 0 {
		w.abort(r)
	}
	s.fail(w, problem.Panicked(id))
}

// routeRecorder captures the status (404 or 405) and Allow header of the mux's response to an unknown
// route.
type routeRecorder struct {
	header http.Header
	status int
}

func (r *routeRecorder) Header() http.Header         { return r.header }
func (r *routeRecorder) Write(b []byte) (int, error) { return len(b), nil }
func (r *routeRecorder) WriteHeader(status int)      { r.status = status }

// noRoute converts the mux's plain-text 404 or 405 to a problem response.
func (s *server) noRoute(w http.ResponseWriter, r *http.Request, mux http.Handler) {
	ref := &routeRecorder{header: http.Header{}}
	mux.ServeHTTP(ref, r)
	if allow := ref.header.Get("Allow"); ref.status == http.StatusMethodNotAllowed {
		w.Header().Set("Allow", allow)
		s.fail(w, problem.MethodNotAllowed.Errorf("%s is not allowed on %s", excerpt([]byte(r.Method)), excerpt([]byte(r.URL.Path))).WithHint("use %s", allow))
		return
	}
	s.fail(w, problem.NoSuchResource(excerpt([]byte(r.URL.Path))))
}

// responses pools the buffers of JSON responses of up to pooledBytes.
var responses = sync.Pool{New: func() any { return new([]byte) }}

const pooledBytes = 256 << 10

// net/http sends an HTTP/1 response in two writes if its body exceeds about serverBufferBytes. Up to corkedBytes, the
// size of a TLS record, it is cheaper to copy them into one.
const (
	serverBufferBytes = 3800
	corkedBytes       = 16 << 10
)

// marshalResponse returns the JSON of a response. It may use the capacity of buf.
func marshalResponse(w http.ResponseWriter, buf []byte, v any) ([]byte, error) {
	if response, ok := w.(*reply); ok && response.toLink {
		return linkwire.Marshal(v)
	}
	return fastjson.Encode(buf, v)
}

// write sends v as a JSON response.
func (s *server) write(w http.ResponseWriter, status int, v any) {
	buf := responses.Get().(*[]byte)
	defer responses.Put(buf)
	b, err := marshalResponse(w, *buf, v)
	if err != nil {
		s.fail(w, fmt.Errorf("encode response: %w", err))
		return
	}
	if !utf8.Valid(b) { // earlier releases stored payloads without validating UTF-8
		b = bytes.ToValidUTF8(b, []byte("\uFFFD"))
	}
	if b = append(b, '\n'); cap(b) <= pooledBytes {
		*buf = b
	}
	b = encodeBody(w, b)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(b)))
	shortenHeader(w)
	markFinalWrite(w)
	w.WriteHeader(status)
	if r, ok := w.(*reply); ok && r.conn != nil && !r.http2 && len(b) > serverBufferBytes && len(b) <= corkedBytes {
		r.conn.Cork()
		defer r.conn.Uncork()
		defer func() { _ = r.rc.Flush() }()
	}
	_, _ = w.Write(b) // a write error means that the client disconnected
}

// answer writes v with status 200, or returns err if it is not nil.
func answer[T any](s *server, w http.ResponseWriter, v T, err error) error {
	if err != nil {
		return err
	}
	s.write(w, http.StatusOK, v)
	return nil
}

// fail sends err as a problem response.
func (s *server) fail(w http.ResponseWriter, err error) {
	e := asError(err)
	writeProblem(w, e, e)
}

// writeProblem sends body with the status and headers of e.
func writeProblem(w http.ResponseWriter, e *api.Error, body any) {
	status := e.Status
	if status < 400 || status > 599 {
		status = http.StatusInternalServerError // an error with a non-error status is a bug in the node
	}
	w.Header().Set("Content-Type", "application/problem+json")
	if status == http.StatusUnauthorized {
		w.Header().Add("WWW-Authenticate", "Bearer")
		w.Header().Del(api.NodesHeader) // do not reveal node addresses to unauthenticated callers
	}
	originIsDown := e.Code == "upstream_failed" || e.Code == "upstream_timeout"
	if e.Retry == api.RetryLater || originIsDown {
		w.Header().Set("Retry-After", strconv.Itoa(max((e.After+999)/1000, 1)))
	}
	b, _ := json.Marshal(body) // cannot fail
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}

// callerOf returns the authenticated caller. If there is none, it identifies the caller by the
// X-Quorate-Actor header, or else by the remote address.
func callerOf(r *http.Request) api.Caller {
	if c := api.CallerOf(r.Context()); c.Known != "" {
		return c
	}
	if a := r.Header.Get("X-Quorate-Actor"); a != "" {
		return api.Caller{Name: text.Header(a, maxActorBytes), Known: api.KnownClaim}
	}
	return api.Caller{Name: ops.HostOf(r.RemoteAddr), Known: api.KnownAddress}
}

// withCaller adds the caller to the request context and limits the body to bodyLimit.
func (s *server) withCaller(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, s.bodyLimit())
		next.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), callerOf(r))))
	})
}

// formLimit is the body size limit of a console form, which may hold many IDs and a reason.
const formLimit = 256 << 10

// withCallerAndLimit adds the caller to the request context, and applies a size limit and a timeout to the body.
func (s *server) withCallerAndLimit(limit int64, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b := &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, meter: s.cfg.Bytes.Meter()}
		defer func() { s.cfg.Bytes.Give(b.meter.Done()) }()
		r.Body = http.MaxBytesReader(w, b, limit)
		next.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), callerOf(r))))
	})
}

// actor returns the caller's name for the audit log.
func actor(r *http.Request) string { return callerOf(r).Name }

// lasts counts a long-running request against the stream limits. Call the returned function when done.
func (s *server) lasts(r *http.Request) (leave func(), err error) {
	return s.cfg.Gate.Enter(ops.HostOf(r.RemoteAddr), r.Header.Get("X-Quorate-Actor"))
}

// traced makes the W3C Trace Context and the creator of a request the defaults for the tasks that it submits.
func traced(r *http.Request) *http.Request {
	if creator := r.Header[api.CreatorHeader]; len(creator) > 0 {
		r = r.WithContext(api.WithCreator(r.Context(), creator[0]))
	}
	parent := r.Header["Traceparent"]
	if len(parent) != 1 || r.Method != http.MethodPost {
		return r
	}
	return r.WithContext(api.WithTracestate(api.WithTraceparent(r.Context(), parent[0]), strings.Join(r.Header["Tracestate"], ",")))
}

func withTrace(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(w, traced(r)) })
}

// failIfInterrupted keeps net/http from sending an empty 200 for a handler that gave up because ctx ended. At
// shutdown a token's context ends before the connection's context, so the server calls this for both.
func (s *server) failIfInterrupted(ctx context.Context, w http.ResponseWriter) {
	if r, ok := w.(*reply); ok && !r.wrote && (r.status == 0 || r.status == http.StatusOK) && ctx.Err() != nil {
		s.failRequest(ctx, w, ctx.Err())
	}
}

// failRequest reports err. If the response has already started, failRequest aborts the response so that it
// does not look complete.
func (s *server) failRequest(ctx context.Context, w http.ResponseWriter, err error) {
	if r, ok := w.(*reply); ok && r.status != 0 {
		panic(http.ErrAbortHandler)
	}
	s.fail(w, problem.OfRequest(ctx, err))
}
