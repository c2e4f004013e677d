package proxy

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/metering"
)

// Limits on following background responses.
const (
	maxFollowed = 1 << 10 // per node
	followFor   = time.Hour
	firstPoll   = 250 * time.Millisecond // the interval grows by half each time
	slowestPoll = 30 * time.Second
)

const idChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

// follow takes over a call whose origin continues to generate in the background, and reports whether it did.
// It polls the origin, and then calls done once: with the reported usage, or with the estimate if there is none.
//
// The caller's own retrievals cannot settle the call. They may never come, or go through any node any number of times.
func (n *Proxy) follow(c *call, estimate metering.Charge, done func(metering.Charge)) bool {
	id, ok := c.meter.Background()
	if !ok || c.outgoing == nil || !c.atOrigin(c.outgoing.URL) || strings.Trim(id, idChars) != "" || !c.of.Allows(http.MethodGet, append(slices.Clip(c.place.parts), id)) {
		return false
	}
	select {
	case <-n.Leaving:
		return false
	default:
	}
	select {
	case n.followed <- struct{}{}:
	default:
		return false
	}
	n.Background(func() {
		defer func() { <-n.followed }()
		ctx, cancel := context.WithTimeout(context.WithValue(n.Ctx, callKey{}, c), followFor)
		defer cancel()
		n.Background(func() {
			select {
			case <-n.Leaving:
				cancel()
			case <-ctx.Done():
			}
		})
		if m := n.awaitResult(ctx, c, id); m != nil {
			estimate = m.Charge(true)
		}
		done(estimate)
	})
	return true
}

// awaitResult returns the meter of the finished response, or nil if it cannot be retrieved.
func (n *Proxy) awaitResult(ctx context.Context, c *call, id string) *metering.Meter {
	for wait := firstPoll; ; wait = min(wait*3/2, slowestPoll) {
		if !route.Sleep(ctx, wait) {
			return nil
		}
		m := c.meter.Retrieved()
		status := n.retrieve(ctx, c, id, m)
		if m.Finished() {
			return m
		}
		if status >= 300 && status < 500 && status != http.StatusTooManyRequests {
			return nil
		}
	}
}

// retrieve feeds a stored response to m. It returns the status, or zero if the origin did not respond.
func (n *Proxy) retrieve(ctx context.Context, c *call, id string, m *metering.Meter) int {
	ctx, cancel := context.WithTimeout(ctx, slowestPoll)
	defer cancel()
	r := (&http.Request{Method: http.MethodGet, URL: c.outgoing.URL.JoinPath(id), Host: c.outgoing.Host, Header: c.outgoing.Header.Clone()}).WithContext(ctx)
	for _, name := range []string{"Accept", "Content-Type", "Content-Length", "Content-Encoding", "Idempotency-Key"} {
		r.Header.Del(name)
	}
	resp, err := n.relay.Transport.RoundTrip(r)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	list, err := codingsOf(resp.Header)
	if err != nil || resp.StatusCode != http.StatusOK {
		return resp.StatusCode
	}
	body, veil := io.LimitReader(list.decode(resp.Body), n.cfg.MaxCallBytes), redactor{secret: []byte(c.secret)}
	for buf := make([]byte, chunkBytes+2*len(c.secret)); err == nil; {
		var size int
		size, err = veil.read(buf, body.Read)
		m.Feed(buf[:size], err == io.EOF)
	}
	return resp.StatusCode
}

// awaitFollowed waits until the calls that follow has taken over are charged. They end once the node is leaving.
func (n *Proxy) awaitFollowed(ctx context.Context) {
	taken := 0
	for taken < maxFollowed && ctx.Err() == nil {
		select {
		case n.followed <- struct{}{}:
			taken++
		case <-ctx.Done():
		}
	}
	for range taken {
		<-n.followed
	}
}
