package web

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Node provides the node state that the server reports to clients or uses to route requests.
type Node interface {
	Ready() error
	Metrics() http.Handler
	Gateway() []string
}

// Config configures the HTTP server. Zero fields use their defaults.
type Config struct {
	MaxPayloadBytes int // limit on one task's input, context or result; default 1 MiB
	MaxBatchBytes   int // limit on the body of a batch request; default 64 MiB
	// BodyTimeout is the time limit for reading a request body, or for each read of a stream. The
	// default is one minute.
	BodyTimeout time.Duration
	// WriteTimeout is the time limit for each write to a client. The default is 30 s.
	WriteTimeout time.Duration
	Logger       *slog.Logger
	// Settled is an additional condition of /readyz, which also applies to a gateway. It may be nil.
	Settled func() error
	// Alive, if set, returns an error once the node has failed.
	Alive func() error
	// Hosts lists extra Host header values to accept on loopback connections, in addition to IP
	// addresses, localhost and this machine's names. AnyHost accepts all.
	Hosts []string
	// Gate limits long-running requests: sessions, events, long polls and NDJSON. If it is nil, New
	// creates one.
	Gate *limiter.Limiter
	// Bytes limits the total memory of in-flight request bodies. If it is nil, New creates one.
	Bytes *limiter.Bytes
	// Authenticator authenticates and authorizes requests. If it is nil, all requests are allowed.
	Authenticator ops.Authenticator
	// ExtraOps, if not nil, returns additional operations that implement a third-party API. They are
	// served under BesidePrefix, with their own OpenAPI document.
	ExtraOps     func(*ops.Table) []ops.Operation
	BesidePrefix string
	// AdaptOp, if not nil, can make a native operation accept the third party's requests too.
	AdaptOp func(*ops.Table, ops.Operation) ops.Operation
	// LongestOperation, if not nil, returns the value of api.TimeoutHeader, or 0 to omit it.
	LongestOperation func() time.Duration
	// Version is the node version reported to clients.
	Version string
	// Trust is the TLS configuration that a gateway uses to connect to members. If it is nil, the
	// gateway uses plain HTTP.
	Trust *tls.Config
	// CA returns the PEM certificates of the cluster's CA. It is nil if the cluster has no key.
	CA func() []byte
	// Dial replaces the network between a gateway and the members in tests.
	Dial testhook.Dial
	// MCP, if not nil, serves /mcp.
	MCP http.Handler
	// Proxy, if not nil, serves the paths under ProxyPrefix. A returned error is sent as a problem
	// response.
	Proxy       func(w http.ResponseWriter, r *http.Request) error
	ProxyPrefix string
	// A2A, if not nil, serves /a2a and the agent card.
	A2A http.Handler
	// Console, if not nil, serves the paths under /ui/, and / redirects to it.
	Console http.Handler
	// Aliases maps further route patterns to functions that convert their requests to requests of the API.
	Aliases map[string]func(*http.Request) *http.Request
	// Omitted maps route patterns to the names of the servers that this build omits.
	Omitted map[string]string
	// Streams, if not nil, serves the paths under StreamPrefix.
	Streams      http.Handler
	StreamPrefix string
}

// bodySlack is the headroom for the parts of a body other than payloads, such as names and keys.
const bodySlack = 64 << 10

type server struct {
	node    Node
	table   *ops.Table
	cfg     Config
	gateway *httputil.ReverseProxy
}

// New returns the HTTP handler for the operations in table.
func New(node Node, table *ops.Table, cfg Config) http.Handler {
	cfg.MaxPayloadBytes = cmp.Or(cfg.MaxPayloadBytes, 1<<20)
	cfg.MaxBatchBytes = cmp.Or(cfg.MaxBatchBytes, 64<<20)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.BodyTimeout = cmp.Or(cfg.BodyTimeout, time.Minute)
	if cfg.Gate == nil {
		cfg.Gate = limiter.New(limiter.Config{})
	}
	if cfg.Bytes == nil {
		cfg.Bytes = limiter.NewBytes(0)
	}
	cfg.WriteTimeout = cmp.Or(cfg.WriteTimeout, writeTimeout)
	s := &server{node: node, table: table, cfg: cfg}
	s.gateway = newGateway(s)
	list := s.operations()
	mux := http.NewServeMux()
	for _, o := range list {
		mux.Handle(o.Method+" "+o.Path, s.handler(o))
		if o.takesTicket() {
			mux.HandleFunc("OPTIONS "+o.Path, s.preflight(o))
		}
	}
	s.registerCallback(mux)
	if cfg.MCP != nil {
		tools := s.requireAuth(&ops.Operation{Name: "use_tools", Scope: ops.View, Bound: true}, s.withCaller(withCutoff(withTombstones(withTrace(cfg.MCP)))))
		mux.Handle("/mcp", tools)
		mux.Handle("/mcp/{$}", tools)
	}
	if cfg.A2A != nil {
		rpc := s.requireAuth(&ops.Operation{Name: "use_a2a", Scope: ops.View, Bound: true}, s.withCallerAndLimit(s.bodyLimit(), withTombstones(withTrace(cfg.A2A))))
		mux.Handle("/a2a", rpc)
		mux.Handle("/a2a/{$}", rpc)
		mux.Handle("GET "+cardPath, cfg.A2A)
	}
	if cfg.Console != nil {
		mux.Handle("/ui/", s.withCallerAndLimit(formLimit, cfg.Console))
		mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusSeeOther))
	}
	for pattern, convert := range cfg.Aliases {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { mux.ServeHTTP(w, convert(r)) })
	}
	if cfg.ExtraOps != nil {
		s.registerCompatAPI(mux)
	}
	for pattern, name := range cfg.Omitted {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { s.fail(w, problem.NotInBuild(name)) })
	}
	mux.HandleFunc("GET /openapi.json", openAPIHandler(list))
	mux.HandleFunc("GET /llms.txt", s.llmsPage(""))
	mux.HandleFunc("GET /llms-full.txt", s.llmsPage(everyOperation(list)))
	mux.HandleFunc("GET /ca.pem", s.ca)
	mux.HandleFunc("GET /healthz", s.healthz)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := s.ready(); err != nil {
			s.fail(w, err)
			return
		}
		s.write(w, 200, map[string]string{"status": "ready"})
	})
	mux.Handle("GET /metrics", s.requireAuth(&ops.Operation{Name: "read_metrics", Scope: ops.View}, http.HandlerFunc(s.metrics)))
	return s.knownHosts(s.outer(mux))
}

// ca serves the cluster's CA certificate. It is public, like the certificates in a TLS handshake.
func (s *server) ca(w http.ResponseWriter, _ *http.Request) {
	if s.cfg.CA == nil {
		s.fail(w, problem.NoClusterKey())
		return
	}
	w.Header().Set("Content-Type", "application/x-pem-file")
	_, _ = w.Write(s.cfg.CA()) // a write error means that the client disconnected
}

// metrics serves the node's metrics. They cover all fleets, so a caller must have access to all.
func (s *server) metrics(w http.ResponseWriter, r *http.Request) {
	if api.CallerOf(r.Context()).Confined() {
		s.fail(w, problem.CoversClosedFleets("the metrics"))
		return
	}
	s.node.Metrics().ServeHTTP(w, r)
}

// withTombstones makes reads of an evicted exactly_once task return its final state. Protocols that respond
// to a submission with the task itself need this.
func withTombstones(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(spec.WithTombstones(r.Context())))
	})
}

// ready returns nil if the node can serve requests. A gateway is ready when it knows a member.
func (s *server) ready() error {
	if s.cfg.Settled != nil {
		if err := s.cfg.Settled(); err != nil {
			return err
		}
	}
	urls := s.node.Gateway()
	switch {
	case len(urls) == 0:
		return s.node.Ready()
	case !slices.ContainsFunc(urls, func(u string) bool { return u != "" }):
		return problem.NoMember()
	}
	return nil
}

// healthz reports that the process is alive, and tells waiting clients whether requests are slow at present.
func (s *server) healthz(w http.ResponseWriter, _ *http.Request) {
	if s.cfg.Alive != nil {
		if err := s.cfg.Alive(); err != nil {
			s.fail(w, err)
			return
		}
	}
	if s.cfg.LongestOperation != nil {
		if limit := s.cfg.LongestOperation(); limit > 0 {
			w.Header().Set(api.TimeoutHeader, strconv.Itoa(int(limit/time.Second)))
		}
	}
	s.write(w, http.StatusOK, map[string]string{"status": "alive"})
}
