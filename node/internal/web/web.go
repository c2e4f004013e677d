package web

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"slices"
	"time"

	"github.com/quorate/quorate/node/internal/gate"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Backend is what a node offers every face.
type Backend = ops.Backend

// Config of the face. Zero fields take the default.
type Config struct {
	MaxPayloadBytes int // of one task's input, context or result; default 1 MiB
	MaxBatchBytes   int // of a body that carries many; default 64 MiB
	// BodyTimeout is how long a body may take to arrive; each read of a
	// stream. Default one minute.
	BodyTimeout time.Duration
	// WriteTimeout is how long a client may take nothing of its answer. Default
	// 30 s.
	WriteTimeout time.Duration
	Logger       *slog.Logger
	// Hosts are names that requests to a loopback address may be for, beside
	// addresses, localhost and this machine's own names; AnyHost is any.
	Hosts []string
	// Gate bounds requests that last: sessions, events, long polls, NDJSON.
	// Default: one of its own.
	Gate *gate.Gate
	// Bytes bounds what the bodies of all requests take; default: one of its own.
	Bytes *gate.Bytes
	// Door lets callers in by what they may do; nil: nobody is asked.
	Door ops.Door
	// Beside makes more operations, in shapes that others publish: they are below
	// BesidePrefix, with a document of their own. nil: there are none.
	Beside       func(Backend) []ops.Operation
	BesidePrefix string
	// Version is the node's, where clients ask for it.
	Version string
	// Trust is how a gateway knows the members' APIs; nil: they have no TLS.
	Trust *tls.Config
	// Dial replaces the network between a gateway and the members in tests.
	Dial testhook.Dial
	// MCP serves /mcp; nil: nothing does.
	MCP http.Handler
	// Proxy serves the paths below ProxyPrefix. An error is the answer. nil: nothing does.
	Proxy       func(w http.ResponseWriter, r *http.Request) error
	ProxyPrefix string
	// A2A serves /a2a and the agent card; nil: nothing does.
	A2A http.Handler
	// Console serves the paths below /ui/, where browsers are led from /; nil: nothing
	// does.
	Console http.Handler
	// Streams serves the paths under StreamPrefix; nil: nothing does.
	Streams      http.Handler
	StreamPrefix string
}

// bodySlack is what a body may have beside its payloads: names, keys, braces.
const bodySlack = 64 << 10

type server struct {
	b       Backend
	cfg     Config
	gateway *httputil.ReverseProxy
}

// New renders b.
func New(b Backend, cfg Config) http.Handler {
	if cfg.MaxPayloadBytes == 0 {
		cfg.MaxPayloadBytes = 1 << 20
	}
	if cfg.MaxBatchBytes == 0 {
		cfg.MaxBatchBytes = 64 << 20
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.BodyTimeout == 0 {
		cfg.BodyTimeout = time.Minute
	}
	if cfg.Gate == nil {
		cfg.Gate = gate.New(gate.Config{})
	}
	if cfg.Bytes == nil {
		cfg.Bytes = gate.NewBytes(0)
	}
	if cfg.WriteTimeout == 0 {
		cfg.WriteTimeout = writeTimeout
	}
	b = ops.Guard(b)
	s := &server{b: b, cfg: cfg}
	s.gateway = newGateway(b, s)
	list := s.operations()
	mux := http.NewServeMux()
	for _, o := range list {
		mux.Handle(o.Method+" "+o.Path, s.handler(o))
	}
	if cfg.MCP != nil {
		mux.Handle("/mcp", s.asked(&ops.Operation{Name: "use_tools", Scope: ops.Look, Bound: true}, s.named(withCutoff(withTombstones(cfg.MCP)))))
	}
	if cfg.A2A != nil {
		mux.Handle("/a2a", s.asked(&ops.Operation{Name: "use_a2a", Scope: ops.Look, Bound: true}, s.page(s.oneLimit(), withTombstones(cfg.A2A))))
		mux.Handle("GET "+cardPath, cfg.A2A)
	}
	if cfg.Console != nil {
		mux.Handle("/ui/", s.page(formLimit, cfg.Console))
		mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusSeeOther))
	}
	doc := openAPI(list)
	if cfg.Beside != nil {
		s.beside(mux)
	}
	mux.HandleFunc("GET /openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(doc)
	})
	mux.HandleFunc("GET /llms.txt", s.llmsPage(""))
	mux.HandleFunc("GET /llms-full.txt", s.llmsPage(everyOperation(list)))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { s.write(w, 200, map[string]string{"status": "alive"}) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := s.ready(); err != nil {
			s.fail(w, err)
			return
		}
		s.write(w, 200, map[string]string{"status": "ready"})
	})
	mux.Handle("GET /metrics", s.asked(&ops.Operation{Name: "read_metrics", Scope: ops.Look}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { b.Metrics().ServeHTTP(w, r) })))
	return s.knownHosts(s.outer(mux))
}

// withTombstones is for protocols that respond to a submission with the task itself.
func withTombstones(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(spec.WithTombstones(r.Context())))
	})
}

// ready is nil when requests are served; by a gateway, when it knows a member.
func (s *server) ready() error {
	urls := s.b.Gateway()
	switch {
	case len(urls) == 0:
		return s.b.Ready()
	case !slices.ContainsFunc(urls, func(u string) bool { return u != "" }):
		return problem.NoMember()
	}
	return nil
}
