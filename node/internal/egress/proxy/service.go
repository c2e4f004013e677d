package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/budget"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/egress/telemetry"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Limits on a proxied call. The exported one is the default for [Config].
const (
	MaxCallBytes = 1 << 30          // body size, in either direction
	maxIdle      = 256              // idle connections per origin
	idleFor      = 90 * time.Second // idle connection timeout
	chunkBytes   = 4 << 10          // body copy buffer per open stream
	headBytes    = 2 << 10          // read buffer of a connection
	writeBytes   = 8 << 10          // write buffer of a connection; a short model request leaves in one write
	maxHeadBytes = 64 << 10
)

// fetchTimeout limits the proxy's own requests for batch files and stored usage.
const fetchTimeout = 5 * time.Minute

// A silent HTTP/2 connection gets a ping after pingAfter, and is closed if no answer arrives within pingTimeout. Other dead
// connections are found by TCP keep-alive, which a dialer enables by default.
const (
	pingAfter   = time.Minute
	pingTimeout = 30 * time.Second
)

// Config holds settings that tests override.
type Config struct {
	// ResponseTimeout and ChunkTimeout limit an origin's silence before and within its response. Without them, only the
	// caller's timeout does.
	ResponseTimeout, ChunkTimeout time.Duration

	MaxCallBytes int64
	TLS          *tls.Config
	Dial         testhook.Dial
}

// KeySource returns the cluster's secret key for a purpose. A restore does not change it.
type KeySource func(ctx context.Context, purpose string) ([]byte, error)

// Proxy forwards calls to the origins of credentials.
type Proxy struct {
	*route.Router
	cfg     Config
	fleets  *fleet.Service
	secrets *credential.Credentials
	agents  *agents.Agents
	tasks   *tasks.Tasks
	spans   *telemetry.Telemetry // nil if the node exports none

	// NotePrompt is told of each request for an MCP prompt. The node sets it.
	NotePrompt func(fleet, server, prompt string)

	deriveKey KeySource
	audit     AuditSource

	authorized authCache
	budgets    *budget.Keeper
	holds      holdTable
	unstated   unstatedLimits
	relay      *httputil.ReverseProxy
	confirmed  confirmedLeases
	metrics    *usageMetrics

	spools   spools
	contexts contextSizes
	followed atomic.Int64 // calls in follow

	unsettled atomic.Int64 // calls whose actions are running, or whose records wait for their payer
	listings  listings
	idle      listings        // when the shards last had no lease of a caller
	revoked   confirmedLeases // see describeRevoked

	renewedJobs listings // when this node last renewed the action of a job

	listeners sync.Map // *listener → streamOwner

	started   time.Time
	forgotten atomic.Pointer[forgottenLeases]
}

// New returns the proxy of r's node and registers its RPC handlers.
func New(r *route.Router, fleets *fleet.Service, s *credential.Credentials, a *agents.Agents, t *tasks.Tasks, keys KeySource, audit AuditSource, spans *telemetry.Telemetry, cfg Config) *Proxy {
	cfg.MaxCallBytes = cmp.Or(cfg.MaxCallBytes, MaxCallBytes)
	n := &Proxy{Router: r, cfg: cfg, fleets: fleets, secrets: s, agents: a, tasks: t, spans: spans, deriveKey: keys, audit: audit, started: time.Now()}
	n.spools.init(r.Cfg.FS, r.Cfg.DataDir, r.Cfg.MemoryBudgetBytes)
	n.budgets = newKeeper(r)
	n.relay = &httputil.ReverseProxy{
		Rewrite: rewrite, ModifyResponse: n.modifyResponse, ErrorHandler: failed, BufferPool: bufferPool{},
		Transport: usageAsker{newOrigins(&cfg)},
		ErrorLog:  slog.NewLogLogger(r.Cfg.Logger.With("layer", "L2").Handler(), slog.LevelDebug),
	}
	n.metrics = newUsageMetrics(r.Counters.Registry)
	route.Handle(r, route.MethodHeldTasks, n.workingHere)
	route.Handle(r, route.MethodLeaseEpoch, n.leaseEpochHere)
	route.ServeLastLoss(r)
	route.OnJSONNotice(r, route.NotifyBusy, n.onBusy)
	route.OnJSONNotice(r, route.NotifyHold, n.onHold)
	route.OnJSONNotice(r, route.NotifyThrottled, n.markThrottled)
	return n
}

// Run starts the loops that record calls and maintain budgets.
func (n *Proxy) Run() {
	n.Loop(func() { n.budgets.Run(n.Ctx) })
	n.Loop(n.sweepAccounts)
	n.Loop(n.pollCharges)
	n.Loop(n.expireHolds)
	n.Loop(n.sweepAbandoned)
	n.Loop(n.sweepToolRequests)
}

// bufferPool is the pool of body copy buffers.
type bufferPool struct{}

var pool = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// Get implements httputil.BufferPool.
func (bufferPool) Get() []byte { return pool.Get().(*[chunkBytes]byte)[:] }

// Put implements httputil.BufferPool.
func (bufferPool) Put(b []byte) { pool.Put((*[chunkBytes]byte)(b)) }
