package limiter

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/quorate/quorate/node/internal/problem"
)

// Limits on long-lived requests. The per-host limit exceeds the per-identity limit, because many
// agents may share one address.
const (
	MaxRequests            = 65_536 // per node
	MaxRequestsPerHost     = 16_384
	MaxRequestsPerIdentity = 4_096
)

// Config sets a Limiter's limits. Zero fields default to the constants above. If InAll is set, the default
// per-host limit is capped at three quarters of InAll, and the default per-identity limit at one quarter.
type Config struct {
	InAll, PerHost, PerIdentity int
}

// Limiter limits the number of open long-lived requests. It is safe for concurrent use.
type Limiter struct {
	cfg Config
	mu  struct {
		sync.Mutex
		open       int
		host, name map[string]int
	}
}

// New returns a Limiter with the given limits.
func New(cfg Config) *Limiter {
	if n := cfg.InAll; n > 0 {
		cfg.PerHost = cmp.Or(cfg.PerHost, min(max(n*3/4, 1), MaxRequestsPerHost))
		cfg.PerIdentity = cmp.Or(cfg.PerIdentity, min(max(n/4, 1), MaxRequestsPerIdentity))
	}
	cfg.InAll, cfg.PerHost = cmp.Or(cfg.InAll, MaxRequests), cmp.Or(cfg.PerHost, MaxRequestsPerHost)
	cfg.PerIdentity = cmp.Or(cfg.PerIdentity, MaxRequestsPerIdentity)
	g := &Limiter{cfg: cfg}
	g.mu.host, g.mu.name = map[string]int{}, map[string]int{}
	return g
}

// Enter admits a request, or returns an error naming the exceeded limit. Call leave when the
// request finishes. identity is the caller's claimed name; if it is empty, the per-identity limit
// does not apply.
func (g *Limiter) Enter(host, identity string) (leave func(), err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.mu.open >= g.cfg.InAll:
		return nil, problem.StreamsFull(g.mu.open)
	case g.mu.host[host] >= g.cfg.PerHost:
		return nil, problem.TooManyStreams(host, g.mu.host[host], "host")
	case identity != "" && g.mu.name[identity] >= g.cfg.PerIdentity:
		return nil, problem.TooManyStreams(fmt.Sprintf("%.256q", identity), g.mu.name[identity], "identity")
	}
	g.mu.open++
	g.mu.host[host]++
	if identity != "" {
		g.mu.name[identity]++
	}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.mu.open--
		drop(g.mu.host, host)
		drop(g.mu.name, identity)
	}, nil
}

// Open returns the number of open requests.
func (g *Limiter) Open() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.open
}

func drop(of map[string]int, key string) {
	if of[key]--; of[key] <= 0 {
		delete(of, key)
	}
}
