package web

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits of a request beside its body.
const (
	maxActorBytes     = 256
	maxRequestIDBytes = 64
)

// oneLimit bounds a body about one task: input and context (or a result) of
// the largest size, and what is around them.
func (s *server) oneLimit() int64 { return int64(2*s.cfg.MaxPayloadBytes + bodySlack) }

// enter lets a caller in who may do o.
func (s *server) enter(r *http.Request, o *ops.Operation) (ctx context.Context, leave func(), err error) {
	if s.cfg.Door == nil {
		return r.Context(), func() {}, nil
	}
	return s.cfg.Door.Enter(r, o)
}

// asked has next serve those who may do o.
func (s *server) asked(o *ops.Operation, next http.Handler) http.Handler {
	if s.cfg.Door == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, leave, err := s.enter(r, o)
		if err != nil {
			s.fail(w, err)
			return
		}
		defer leave()
		next.ServeHTTP(w, r.WithContext(ctx))
		s.unanswered(ctx, w)
	})
}

func (s *server) handler(o operation) http.Handler {
	limit := s.oneLimit()
	if o.Size != ops.One {
		limit = int64(s.cfg.MaxBatchBytes)
	}
	h := s.asked(&o.Operation, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
		if trace := r.Header["Traceparent"]; len(trace) == 1 && r.Method == http.MethodPost {
			r = r.WithContext(api.WithTraceparent(r.Context(), trace[0]))
		}
		stream := o.Size == ops.Lines && isLines(r)
		b := &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, each: stream}
		r.Body = b
		b.meter = s.cfg.Bytes.Meter()
		defer func() { s.cfg.Bytes.Give(b.meter.Done()) }()
		if !stream { // a stream has no end to speak of; each of its lines has
			r.Body = http.MaxBytesReader(w, b, limit)
		}
		if err := o.within(s, w, r); err != nil {
			s.failRequest(r.Context(), w, err)
		}
	}))
	if o.Ends {
		return withCutoff(h)
	}
	return h
}

// within handles a request, and gives up in time for a caller who says how long
// it waits: "Prefer: wait=2", in seconds (RFC 7240). Streams take their time.
func (o *operation) within(s *server, w http.ResponseWriter, r *http.Request) error {
	wait, ok := strings.CutPrefix(r.Header.Get("Prefer"), "wait=")
	n, err := strconv.ParseUint(wait, 10, 16)
	if !ok || err != nil || o.Size == ops.Lines && isLines(r) || media[o.Name] != "" {
		return o.handle(s, w, r)
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Duration(n)*time.Second)
	defer cancel()
	if err = o.handle(s, w, r.WithContext(ctx)); errors.Is(err, context.DeadlineExceeded) && !errors.As(err, new(*api.Error)) {
		return problem.NoAnswerInTime(n)
	}
	return err
}

// parameters checks that those of a request are known, and none is there twice
// that is one value.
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
			return problem.UnknownParameter(o.Path, excerpt([]byte(q)), o.takes())
		case len(values) > 1 && !o.Query[i].Many:
			return problem.BadParameter("%s is there %d times", q, len(values)).WithHint("once")
		}
	}
	return nil
}

// takes lists the parameters.
func (o *operation) takes() string {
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

// outer is around every request: it names it, keeps foreign web pages out,
// passes a gateway's requests on, and turns panics and missing routes into
// problems.
func (s *server) outer(mux *http.ServeMux) http.Handler {
	foreign := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if s.cfg.Streams != nil && strings.HasPrefix(r.URL.Path, s.cfg.StreamPrefix) && foreign.Check(r) == nil {
			if len(s.b.Gateway()) > 0 {
				s.gateway.ServeHTTP(rw, r)
			} else {
				s.cfg.Streams.ServeHTTP(rw, r)
			}
			return
		}
		w := &reply{ResponseWriter: rw, rc: http.NewResponseController(rw), timeout: s.cfg.WriteTimeout, http2: r.ProtoMajor == 2}
		defer w.end()
		id := requestID(r)
		w.Header().Set("X-Request-Id", id)
		if r.Method != http.MethodPost {
			w.Header()["Cache-Control"] = noStore
		}
		if s.cfg.Logger.Enabled(r.Context(), slog.LevelDebug) {
			began := time.Now()
			defer func() { s.access(r, w, id, began) }()
		}
		defer s.recovered(w, r, id)
		if err := foreign.Check(r); err != nil {
			s.fail(w, problem.CrossOrigin(err))
			return
		}
		if passed(r.URL.Path) && len(s.b.Gateway()) > 0 {
			r.Header.Set("X-Request-Id", id)
			_ = w.rc.EnableFullDuplex() // a bulk submit answers while it reads; a recorder can't
			s.gateway.ServeHTTP(w, r)
			return
		}
		if s.cfg.Proxy != nil && strings.HasPrefix(r.URL.Path, s.cfg.ProxyPrefix) { // the mux would mend the path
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

// proxied has a call sent on, whose body may last as long as pieces of it arrive.
func (s *server) proxied(w http.ResponseWriter, r *http.Request) {
	if r.Body != http.NoBody {
		r.Body = &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, each: true}
	}
	if err := s.cfg.Proxy(w, r); err != nil {
		s.fail(w, err)
	}
}

// cardPath is where other platforms look for what an agent can do.
const cardPath = "/.well-known/agent-card.json"

// passed says which paths a gateway leaves to members.
func passed(path string) bool {
	return strings.HasPrefix(path, "/v1/") || strings.HasPrefix(path, "/ui/") || strings.HasPrefix(path, "/wwa/") || path == "/mcp" || path == "/a2a" || path == cardPath
}

// noStore keeps caches in between from answering a read: what they have may be
// older than what was acknowledged since.
var noStore = []string{"no-store"}

// requestID is the caller's name for the request, or a new one.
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

// recovered turns a panic into a problem; an answer that has begun is cut, so
// that the client sees that it is not whole.
func (s *server) recovered(w *reply, r *http.Request, id string) {
	p := recover()
	if p == nil {
		s.unanswered(r.Context(), w)
		return
	}
	if p == http.ErrAbortHandler { //nolint:errorlint // net/http compares it so
		panic(p)
	}
	_ = contain.Report(s.cfg.Logger.With("path", r.URL.Path, "request_id", id), "HTTP request", p)
	if w.status != 0 {
		panic(http.ErrAbortHandler)
	}
	s.fail(w, problem.Panicked(id))
}

// refusal takes what the mux answers to a request it has no route for: the
// status, 404 or 405, and the Allow header.
type refusal struct {
	header http.Header
	status int
}

func (r *refusal) Header() http.Header         { return r.header }
func (r *refusal) Write(b []byte) (int, error) { return len(b), nil }
func (r *refusal) WriteHeader(status int)      { r.status = status }

// noRoute says as a problem what the mux says as text.
func (s *server) noRoute(w http.ResponseWriter, r *http.Request, mux http.Handler) {
	ref := &refusal{header: http.Header{}}
	mux.ServeHTTP(ref, r)
	if allow := ref.header.Get("Allow"); ref.status == http.StatusMethodNotAllowed {
		w.Header().Set("Allow", allow)
		s.fail(w, problem.MethodNotAllowed(excerpt([]byte(r.Method)), excerpt([]byte(r.URL.Path)), allow))
		return
	}
	s.fail(w, problem.NoSuchResource(excerpt([]byte(r.URL.Path))))
}

// write answers JSON.
func (s *server) write(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		s.fail(w, fmt.Errorf("answer: %w", err))
		return
	}
	if !utf8.Valid(b) { // payloads that older nodes took stand there as they came
		b = bytes.ToValidUTF8(b, []byte("\uFFFD"))
	}
	w.Header().Set("Content-Type", "application/json")
	last(w)
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n')) // a client that left is its own business
}

// answer writes what an operation returned.
func answer[T any](s *server, w http.ResponseWriter, v T, err error) error {
	if err != nil {
		return err
	}
	s.write(w, http.StatusOK, v)
	return nil
}

// fail answers a problem.
func (s *server) fail(w http.ResponseWriter, err error) {
	e := asError(err)
	status := e.Status
	if status < 400 || status > 599 {
		status = http.StatusInternalServerError // a program error of the node, still answered
	}
	w.Header().Set("Content-Type", "application/problem+json")
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
		w.Header().Del(api.NodesHeader) // strangers learn of no node
	}
	if e.Retry == api.RetryLater {
		w.Header().Set("Retry-After", strconv.Itoa(max((e.After+999)/1000, 1)))
	}
	b, _ := json.Marshal(e) // plain fields
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}

// callerOf is who calls: by its certificate, by its own word, or by its address.
func callerOf(r *http.Request) api.Caller {
	if c := api.CallerOf(r.Context()); c.Known != "" {
		return c
	}
	if a := r.Header.Get("X-Quorate-Actor"); a != "" {
		return api.Caller{Name: text.Header(a, maxActorBytes), Known: api.KnownClaim}
	}
	return api.Caller{Name: hostOf(r), Known: api.KnownAddress}
}

// named has next know who calls, and read a body of one task's size at most.
func (s *server) named(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, s.oneLimit())
		next.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), callerOf(r))))
	})
}

// formLimit bounds the body of a form: many IDs, and a reason.
const formLimit = 256 << 10

// page has next know who calls, and read a body of limit bytes at most that arrives in time.
func (s *server) page(limit int64, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b := &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, meter: s.cfg.Bytes.Meter()}
		defer func() { s.cfg.Bytes.Give(b.meter.Done()) }()
		r.Body = http.MaxBytesReader(w, b, limit)
		next.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), callerOf(r))))
	})
}

// actor is who calls, as the ledger records it.
func actor(r *http.Request) string { return callerOf(r).Name }

func hostOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// lasts counts a request in that may last: leave is called at its end.
func (s *server) lasts(r *http.Request) (leave func(), err error) {
	return s.cfg.Gate.Enter(hostOf(r), r.Header.Get("X-Quorate-Actor"))
}
