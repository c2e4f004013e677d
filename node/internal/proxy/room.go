package proxy

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http/httputil"
	"net/netip"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/agents"
	"github.com/quorate/quorate/node/internal/credential"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/internal/tasks"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Limits of a call. Zero fields of [Config] take them.
const (
	AnswerWithin = 10 * time.Minute     // after the call was sent: models think for long
	PieceWithin  = 5 * time.Minute      // between two pieces of a body, either way
	MaxCallBytes = 1 << 30              // of a body, either way
	maxIdle      = 256                  // connections that are kept to an origin
	idleFor      = 90 * time.Second     // each of them
	pieceBytes   = 4 << 10              // of a body at a time: what an open stream takes, beside
	headBytes    = 2 << 10              // for the head of its request, and as much for that of its answer
	flushAfter   = 5 * time.Millisecond // an answer of known length; others at once
	tlsWithin    = 10 * time.Second
	maxHeadBytes = 64 << 10
)

// Config has what tests change.
type Config struct {
	AnswerWithin, PieceWithin time.Duration
	MaxCallBytes              int64
	Lookup                    func(ctx context.Context, host string) ([]netip.Addr, error)
	TLS                       *tls.Config
	Dial                      testhook.Dial
}

// Proxy sends calls on.
type Proxy struct {
	*route.Router
	cfg     Config
	secrets *credential.Credentials
	agents  *agents.Agents
	tasks   *tasks.Tasks

	entitled entitled
	calls    calls
	purses   purses
	relay    *httputil.ReverseProxy
}

// New has r's node send calls on.
func New(r *route.Router, s *credential.Credentials, a *agents.Agents, t *tasks.Tasks, cfg Config) *Proxy {
	if cfg.AnswerWithin == 0 {
		cfg.AnswerWithin = AnswerWithin
	}
	if cfg.PieceWithin == 0 {
		cfg.PieceWithin = PieceWithin
	}
	if cfg.MaxCallBytes == 0 {
		cfg.MaxCallBytes = MaxCallBytes
	}
	if cfg.Lookup == nil {
		cfg.Lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	n := &Proxy{Router: r, cfg: cfg, secrets: s, agents: a, tasks: t}
	n.calls.news = make(chan struct{}, 1)
	n.purses.list, n.purses.lines, n.purses.usual = map[purseKey]*purse{}, map[string]*line{}, map[string]*usual{}
	n.relay = &httputil.ReverseProxy{
		Rewrite: rewrite, ModifyResponse: n.answered, ErrorHandler: failed, BufferPool: pieces{}, FlushInterval: flushAfter,
		Transport: newOrigins(&cfg),
		ErrorLog:  slog.NewLogLogger(r.Cfg.Logger.With("layer", "L2").Handler(), slog.LevelDebug),
	}
	route.Handle(r, route.MethodWorking, n.workingHere)
	route.Hear(r, route.NotifyBusy, n.heardBusy)
	route.Hear(r, route.NotifyThrottled, n.markThrottled)
	return n
}

// Run records what was called, and gives back shares of budgets that nobody uses.
func (n *Proxy) Run() {
	n.Loop(n.recordLoop)
	n.Loop(func() { n.Every(tendEvery, n.tend) })
}

// pieces are buffers of bodies that pass.
type pieces struct{}

var pool = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

// Get implements httputil.BufferPool.
func (pieces) Get() []byte { return pool.Get().(*[pieceBytes]byte)[:] }

// Put implements httputil.BufferPool.
func (pieces) Put(b []byte) { pool.Put((*[pieceBytes]byte)(b)) }
