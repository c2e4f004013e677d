package streaming

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/stream"
)

// Prefix is the URL path prefix of the service.
const Prefix = "/" + pb.WorkName + "/"

// Stream limits.
const (
	// MaxMessageBytes is the default message size limit. It fits a task with the largest input and
	// context, 4 MiB each.
	MaxMessageBytes = 16 << 20
	maxPushBytes    = 256 << 10 // task bytes per message; the first task always fits
	maxSettling     = 16        // settlement batches in flight per session
	maxSubmitting   = 16        // batches in flight per submit stream
	maxActorBytes   = 256       // length of the X-Quorate-Actor header
)

// Stream timeouts.
const (
	helloTimeout        = 10 * time.Second
	sendTimeout         = 30 * time.Second // disconnects an agent that stops reading
	pollTimeout         = 50 * time.Second // of the context that consecutive calls of Worker.Take share
	settleGrace         = 5 * time.Second  // time allowed for in-flight settlements after a session closes
	largeMessageTimeout = 30 * time.Second // time allowed to read a message beyond its first limiter.UncountedBytes
)

// Backend is the node functionality that streams need. Its errors are, or wrap, *api.Error.
type Backend interface {
	OpenWork(ctx context.Context, h api.WorkHello) (Worker, error)
	Submit(ctx context.Context, specs []api.TaskSpec, by string) ([]api.SubmitVerdict, error)
}

// Worker is an agent's session at its node.
type Worker = stream.Worker

// Config configures the streaming API. Zero fields use defaults.
type Config struct {
	Logger *slog.Logger
	// Gate limits open streams. The default is a new limiter.
	Gate *limiter.Limiter
	// Bytes limits the memory used by messages of all streams. The default is a new limiter.
	Bytes *limiter.Bytes
	// Lines tracks framed connections. Nil disables them.
	Lines *FramedConns
	// Authenticator authenticates and authorizes callers. Nil allows all callers.
	Authenticator ops.Authenticator
	// MaxMessageBytes limits one message. The default is [MaxMessageBytes].
	MaxMessageBytes int
	// HelloTimeout limits the wait for a session's hello message (default 10 s). SendTimeout limits a blocked
	// send, and WholeWithin limits the time to read the rest of a large message (default 30 s each).
	HelloTimeout, SendTimeout, WholeWithin time.Duration
}

type server struct {
	b       Backend
	cfg     Config
	workers workers
}

// New returns a handler that serves b on the paths under [Prefix].
func New(b Backend, cfg Config) http.Handler { return newServer(b, cfg).handler() }

func newServer(b Backend, cfg Config) *server {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Gate == nil {
		cfg.Gate = limiter.New(limiter.Config{})
	}
	if cfg.Bytes == nil {
		cfg.Bytes = limiter.NewBytes(0)
	}
	cfg.MaxMessageBytes = cmp.Or(cfg.MaxMessageBytes, MaxMessageBytes)
	cfg.WholeWithin = cmp.Or(cfg.WholeWithin, largeMessageTimeout)
	cfg.HelloTimeout = cmp.Or(cfg.HelloTimeout, helloTimeout)
	cfg.SendTimeout = cmp.Or(cfg.SendTimeout, sendTimeout)
	return &server{b: b, cfg: cfg}
}

func (s *server) handler() http.Handler {
	options := connect.WithHandlerOptions(connect.WithReadMaxBytes(s.cfg.MaxMessageBytes), connect.WithCompression("gzip", nil, nil),
		connect.WithCodec(protoCodec{}), connect.WithCodec(jsonCodec{wire.PlainJSON}), connect.WithCodec(jsonCodec{wire.UTF8JSON}))
	h := http.NewServeMux()
	h.Handle(pb.WorkSessionProcedure, connect.NewBidiStreamHandler(pb.WorkSessionProcedure, s.Session, options))
	h.Handle(pb.WorkSubmitProcedure, connect.NewBidiStreamHandler(pb.WorkSubmitProcedure, s.Submit, options))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rc := http.NewResponseController(w)
		caller := ops.HostOf(r.RemoteAddr)
		if s.cfg.Authenticator != nil {
			ctx, leave, err := s.cfg.Authenticator.Enter(r, &ops.Operation{Name: streamOperations[r.URL.Path].name, Scope: streamOperations[r.URL.Path].scope, Bound: true})
			if err != nil {
				refuse(w, r, err)
				return
			}
			defer leave()
			r = r.WithContext(ctx)
		}
		leave, err := s.cfg.Gate.Enter(caller, r.Header.Get("X-Quorate-Actor"))
		if err != nil {
			refuse(w, r, err)
			return
		}
		defer leave()
		c := &call{to: rc, remote: caller, bytes: s.cfg.Bytes, whole: s.cfg.WholeWithin, meter: s.cfg.Bytes.Meter(), body: r.Body}
		if r.Header.Get(api.NodesHeader) == api.NoNodes {
			r = r.WithContext(context.WithValue(r.Context(), noNodesKey{}, true))
		}
		if wantsUpgrade(r) {
			s.line(w, r, c)
			return
		}
		r = r.WithContext(context.WithValue(r.Context(), callKey{}, c))
		r.Body = c
		defer func() { s.cfg.Bytes.Give(c.meter.Done()) }() // release a partially read message
		h.ServeHTTP(w, r)
	})
}

// streamOperations maps a stream's path to its operation name and required scope. Unlisted paths are denied.
var streamOperations = map[string]struct {
	name  string
	scope ops.Scope
}{pb.WorkSessionProcedure: {"work", ops.Work}, pb.WorkSubmitProcedure: {"submit", ops.Submit}}

// refuse writes err in the caller's protocol.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	w.Header().Del(api.NodesHeader) // hide node addresses from rejected callers
	if wantsUpgrade(r) {
		rejectUpgrade(w, err)
		return
	}
	_ = connect.NewErrorWriter().Write(w, r, fail(err)) // fails only if the caller disconnected
}

// deadlines sets the deadlines of a stream's connection.
type deadlines interface {
	SetReadDeadline(t time.Time) error
	SetWriteDeadline(t time.Time) error
}

// call wraps a stream's HTTP request and meters its body.
type call struct {
	to     deadlines
	remote string
	bytes  *limiter.Bytes
	whole  time.Duration

	body  io.ReadCloser // only the reader goroutine uses the fields body, meter and armed
	meter *limiter.Meter
	armed bool // a read deadline is set for the current message

	mu struct {
		sync.Mutex
		deaf bool
	}
}

// Read implements io.Reader. It fails when the node has too many bytes in flight. Only large
// messages have a read deadline, because small ones use negligible memory.
func (c *call) Read(p []byte) (int, error) {
	n, err := c.body.Read(p)
	if over := c.take(n); over != nil {
		return n, over
	}
	return n, err
}

// take accounts for n more bytes of the current message.
func (c *call) take(n int) error {
	if over := c.meter.Add(n); over != nil {
		return over
	}
	if !c.armed && c.meter.Large() {
		c.armed = true
		c.deadline(time.Now().Add(c.whole))
	}
	return nil
}

// Close implements io.Closer.
func (c *call) Close() error { return c.body.Close() }

// arrived is called when a message has been read. The returned function releases the message's
// bytes.
func (c *call) arrived() (answered func()) {
	if c.armed {
		c.armed = false
		c.deadline(time.Time{})
	}
	taken := c.meter.Done()
	if taken == 0 {
		return func() {}
	}
	return func() { c.bytes.Give(taken) }
}

func (c *call) deadline(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.deaf {
		_ = c.to.SetReadDeadline(t) // fails only if the stream is closed
	}
}

type callKey struct{}

// noNodesKey is the context key that marks a session whose caller must not learn the nodes' addresses.
type noNodesKey struct{}

func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

// deaf stops reads on the stream. Writes still succeed.
func (c *call) deaf() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.deaf = true // prevents a later deadline from re-enabling reads
	_ = c.to.SetReadDeadline(time.Unix(1, 0))
}

// cut aborts the stream's reads and writes.
func (c *call) cut() {
	c.deaf()
	_ = c.to.SetWriteDeadline(time.Unix(1, 0))
}

// fail converts err to a Connect error with the API error as its detail.
func fail(err error) error {
	if err == nil {
		return nil
	}
	var e *api.Error
	var ce *connect.Error
	errors.As(err, &ce)
	switch {
	case ce != nil && ce.Code() == connect.CodeResourceExhausted: // the message size limit
		e = problem.MessageTooLarge.Errorf("%s", ce.Message())
	case errors.As(err, &e):
	case errors.Is(err, os.ErrDeadlineExceeded):
		e = problem.MessageTimeout.Errorf("timed out reading the rest of a message")
	case ce != nil:
		return ce
	default:
		e = problem.From(err)
	}
	ce = connect.NewError(codeOf(e.Status), errors.New(e.Error()))
	if d, err := connect.NewErrorDetail(wire.ProblemOf(e)); err == nil {
		ce.AddDetail(d)
	}
	return ce
}

// codeOf returns the Connect code for an HTTP status.
func codeOf(status int) connect.Code {
	switch status {
	case 400, 413, 422:
		return connect.CodeInvalidArgument
	case 401:
		return connect.CodeUnauthenticated
	case 403:
		return connect.CodePermissionDenied
	case 404:
		return connect.CodeNotFound
	case 409:
		return connect.CodeAborted
	case 429:
		return connect.CodeResourceExhausted
	case 501:
		return connect.CodeUnimplemented
	case 503:
		return connect.CodeUnavailable
	case 504:
		return connect.CodeDeadlineExceeded
	}
	return connect.CodeInternal
}

// sender serializes a stream's sends, and aborts the stream when a send times out.
type sender[T any] struct {
	to    func(*T) error
	late  *time.Timer
	limit time.Duration
	mu    sync.Mutex
}

func newSender[T any](to func(*T) error, limit time.Duration, cut func()) *sender[T] {
	t := time.AfterFunc(limit, cut)
	t.Stop()
	return &sender[T]{to: to, late: t, limit: limit}
}

func (s *sender[T]) send(m *T) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late.Reset(s.limit)
	defer s.late.Stop()
	return s.to(m)
}

// batches is the transport of a submit stream.
type batches interface {
	Receive() (*wire.SubmitRequest, error)
	Send(*wire.SubmitResponse) error
}

// Submit implements the Submit RPC. It processes batches concurrently.
func (s *server) Submit(ctx context.Context, st *connect.BidiStream[wire.SubmitRequest, wire.SubmitResponse]) error {
	return s.submits(ctx, st, callOf(ctx), st.RequestHeader())
}

func (s *server) submits(ctx context.Context, st batches, c *call, h http.Header) error {
	return s.contained(func() error { return s.serveSubmits(ctx, st, c, h) })
}

func (s *server) serveSubmits(ctx context.Context, st batches, c *call, h http.Header) error {
	by := cmp.Or(text.Header(h.Get("X-Quorate-Actor"), maxActorBytes), c.remote)
	unnamed, named := ctx, ops.As(ctx, by) // saves a context for each request
	out := newSender(st.Send, s.cfg.SendTimeout, c.cut)
	slots := make(chan struct{}, maxSubmitting)
	s.workers.open()
	defer s.workers.close()
	var wait sync.WaitGroup
	defer wait.Wait()
	for {
		m, err := st.Receive()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fail(err)
		}
		answered := c.arrived()
		if len(m.Received()) > api.MaxBatch {
			answered()
			return fail(problem.BatchTooLarge.Errorf("message has more than %d tasks", api.MaxBatch).WithHint("split the batch into several messages"))
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			answered()
			return nil
		}
		wait.Add(1)
		s.workers.run(func() {
			defer wait.Done()
			defer func() { <-slots }()
			defer answered()
			ctx, who := named, by
			if m.By != "" {
				ctx, who = unnamed, m.By
			}
			// Ignore send errors: the reader also detects a broken stream.
			if contain.Run(s.cfg.Logger, "stream", func() { _ = out.send(s.submit(ctx, m, who)) }) != nil {
				c.cut()
			}
		})
	}
}

// submit submits one batch and returns its response.
func (s *server) submit(ctx context.Context, m *wire.SubmitRequest, by string) *wire.SubmitResponse {
	specs := m.Received()
	var verdicts []api.SubmitVerdict
	err := ops.Denied(ctx, "submit", ops.ScopeTasksToFleet(ctx, specs))
	if err == nil {
		err = contain.Call(s.cfg.Logger, "submission", func() (err error) { verdicts, err = s.b.Submit(ctx, specs, by); return err })
	}
	if err != nil {
		verdicts = make([]api.SubmitVerdict, len(specs))
		for i := range verdicts {
			verdicts[i].Error = problem.From(err)
		}
	}
	return &wire.SubmitResponse{Seq: m.Seq, Verdicts: verdicts}
}

func helloOf(h *pb.Hello) api.WorkHello {
	return api.WorkHello{AgentID: h.AgentId, Manifest: h.Manifest, Digest: h.ManifestDigest, Resume: h.ResumeToken, Held: heldOf(h.Held)}
}

func heldOf(list []*pb.Claim) []api.Held {
	out := make([]api.Held, len(list))
	for i, c := range list {
		out[i] = api.Held{TaskID: c.TaskId, Epoch: c.Epoch}
	}
	return out
}

func revokedOf(list []api.SessionEvent) []*pb.Revoked {
	out := make([]*pb.Revoked, len(list))
	for i, ev := range list {
		out[i] = &pb.Revoked{TaskId: ev.TaskID, Epoch: ev.Epoch, Reason: ev.Reason}
	}
	return out
}
