package caller

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/faultnet"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Times of every request.
const (
	RequestTimeout = 8 * time.Second
	RetryPause     = 250 * time.Millisecond
)

// minFormat is the first ledger format that keeps the promises which the workloads check.
const minFormat = int(ledger.Format9)

// Caller is safe for concurrent use.
type Caller struct {
	Network *faultnet.Unreliable
	Direct  []wire.Client // the nodes without Network, for requests that must not be duplicated

	nodes []wire.Client

	mu  sync.Mutex // guards rng
	rng *rand.Rand
}

// New returns a caller of the nodes at the given URLs. Call Network.Heal to end its faults and their goroutines.
func New(seed uint64, urls []string, transport http.RoundTripper) *Caller {
	var hosts []string
	for _, url := range urls {
		_, host, _ := strings.Cut(url, "://")
		hosts = append(hosts, host)
	}
	c := &Caller{Network: faultnet.NewUnreliable(transport, hosts, seed), rng: rand.New(rand.NewPCG(seed, 0))}
	for _, url := range urls {
		c.nodes = append(c.nodes, wire.Client{Base: url, HTTP: &http.Client{Transport: c.Network}})
		c.Direct = append(c.Direct, wire.Client{Base: url, HTTP: &http.Client{Transport: transport}})
	}
	return c
}

// AnyNode returns a random node behind the unreliable network.
func (c *Caller) AnyNode() wire.Client { return c.nodes[c.Draw(len(c.nodes))] }

// AnyDirect returns a random element of Direct.
func (c *Caller) AnyDirect() wire.Client { return c.Direct[c.Draw(len(c.Direct))] }

// Call sends one request to a random node.
func (c *Caller) Call(ctx context.Context, method, path string, in, out any) error {
	return CallNode(ctx, c.AnyNode(), method, path, in, out)
}

// CallNode sends one request to a node.
func CallNode(ctx context.Context, node wire.Client, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	return node.Do(ctx, method, path, in, out)
}

// Post repeats a request until it succeeds or is permanently rejected, or ctx ends.
func (c *Caller) Post(ctx context.Context, path string, in any) {
	for {
		err := c.Call(ctx, http.MethodPost, path, in, nil)
		if err == nil || IsFinal(err) || !Sleep(ctx, RetryPause) {
			return
		}
	}
}

// Draw returns a random number below n.
func (c *Caller) Draw(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.IntN(n)
}

// OneIn returns true once in n calls, on average.
func (c *Caller) OneIn(n int) bool { return c.Draw(n) == 0 }

// UpTo returns a random duration below d.
func (c *Caller) UpTo(d time.Duration) time.Duration {
	return time.Duration(c.Draw(int(d.Milliseconds()))) * time.Millisecond
}

// IsFinal reports whether a node has rejected a request permanently.
func IsFinal(err error) bool {
	problem := wire.Problem(err)
	return problem != nil && problem.Retry == api.RetryNo
}

// CodeOf returns the code of a node's error, or "" for any other error.
func CodeOf(err error) string {
	if problem := wire.Problem(err); problem != nil {
		return problem.Code
	}
	return ""
}

// Seconds converts a duration of the API.
func Seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Sleep reports whether d has passed before ctx ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
