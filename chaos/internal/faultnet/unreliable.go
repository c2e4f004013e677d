package faultnet

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// One message in so many meets each fault of [Unreliable].
const (
	shortDelayOdds = 5
	longDelayOdds  = 60
	duplicateOdds  = 12
)

const (
	maxShortDelay     = 300 * time.Millisecond
	maxLongDelay      = 3 * time.Second
	maxDuplicateDelay = 5 * time.Second
	duplicateTimeout  = 5 * time.Second
)

// Unreliable is an HTTP transport that delays requests and responses by varying times, which also reorders them. It
// delivers some write requests again, later and to any host, and discards those responses.
type Unreliable struct {
	Delays, Duplicates atomic.Int64 // how many it has injected

	next       http.RoundTripper
	hosts      []string
	faulty     context.Context // ends at Heal
	heal       context.CancelFunc
	duplicates sync.WaitGroup

	mu  sync.Mutex // guards rng, and orders the start of a duplicate with Heal
	rng *rand.Rand
}

// NewUnreliable returns a transport that injects faults until Heal is called. A host is given as in a URL.
func NewUnreliable(next http.RoundTripper, hosts []string, seed uint64) *Unreliable {
	u := &Unreliable{next: next, hosts: hosts, rng: rand.New(rand.NewPCG(seed, 0))}
	u.faulty, u.heal = context.WithCancel(context.Background())
	return u
}

// Heal ends the faults, drops the pending duplicates and waits for their goroutines.
func (u *Unreliable) Heal() {
	u.mu.Lock()
	u.heal()
	u.mu.Unlock()
	u.duplicates.Wait()
}

// RoundTrip implements [http.RoundTripper].
func (u *Unreliable) RoundTrip(r *http.Request) (*http.Response, error) {
	u.mayDuplicate(r)
	u.wait(r.Context(), u.drawDelay())
	resp, err := u.next.RoundTrip(r)
	u.wait(r.Context(), u.drawDelay())
	return resp, err
}

func (u *Unreliable) drawDelay() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	var limit time.Duration
	switch {
	case u.faulty.Err() != nil:
		return 0
	case u.rng.IntN(longDelayOdds) == 0:
		limit = maxLongDelay
	case u.rng.IntN(shortDelayOdds) == 0:
		limit = maxShortDelay
	default:
		return 0
	}
	u.Delays.Add(1)
	return time.Duration(u.rng.Int64N(int64(limit)))
}

func (u *Unreliable) wait(ctx context.Context, d time.Duration) {
	if d == 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-u.faulty.Done():
	}
}

func (u *Unreliable) mayDuplicate(r *http.Request) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.faulty.Err() != nil || r.GetBody == nil || u.rng.IntN(duplicateOdds) != 0 {
		return
	}
	delay := time.Duration(u.rng.Int64N(int64(maxDuplicateDelay)))
	ctx, cancel := context.WithTimeout(u.faulty, delay+duplicateTimeout)
	duplicate := r.Clone(ctx)
	duplicate.Host = u.hosts[u.rng.IntN(len(u.hosts))]
	duplicate.URL.Host = duplicate.Host
	u.duplicates.Go(func() {
		defer cancel()
		u.wait(ctx, delay)
		u.deliver(duplicate)
	})
}

// deliver sends a duplicate. Nobody waits for it, so a failure only means that the network has lost it.
func (u *Unreliable) deliver(r *http.Request) {
	body, err := r.GetBody()
	if err != nil || r.Context().Err() != nil {
		return
	}
	r.Body = body
	resp, err := u.next.RoundTrip(r)
	if err != nil {
		return
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	u.Duplicates.Add(1)
}
