package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func (b *nodeSet) urls() (list []string) {
	for _, p := range b.endpoints() {
		list = append(list, p.url)
	}
	return list
}

// Advertised addresses replace earlier advertised ones and supplement the configured ones. They use
// the advertising node's scheme. Unusable addresses are ignored.
func TestAdvertisedAddresses(t *testing.T) {
	b := newNodeSet([]string{"https://lb.example/x", "http://10.0.0.1:7700"}, false)
	b.rotation = 0
	b.updateNodes(b.configured[0], []string{"10.0.0.2:7700", "[2001:db8::1]:7700", "0.0.0.0:7700", "[::]:7700", ":7700", "127.0.0.1:7700", "[::1]:7700", "10.0.0.2", "n3.example:7700"})
	want := []string{"https://lb.example/x", "http://10.0.0.1:7700", "https://10.0.0.2:7700", "https://[2001:db8::1]:7700", "https://n3.example:7700"}
	if got := b.urls(); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	kept := b.endpoints()[2]
	b.updateNodes(b.configured[0], []string{"10.0.0.4:7700", "10.0.0.2:7700"})
	if got := b.endpoints(); len(got) != 4 || got[2].url != "https://10.0.0.4:7700" || got[3] != kept {
		t.Errorf("%v", b.urls())
	}
	b.updateNodes(b.configured[1], []string{"10.0.0.1:7700", "10.0.0.2:7700"})
	if got, want := b.urls(), []string{"https://lb.example/x", "http://10.0.0.1:7700", "http://10.0.0.2:7700"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	for _, here := range []string{"http://localhost:1", "http://127.0.0.1:1", "http://[::1]:1"} {
		if b := newNodeSet([]string{here}, false); !usableAddr(here, "127.0.0.1:7700") || !b.configured[0].pushed(b, "127.0.0.1:7700") {
			t.Errorf("%s: a loopback address from a local node was ignored", here)
		}
	}
	only := newNodeSet([]string{"http://a:1"}, true)
	only.updateNodes(only.configured[0], []string{"b:1"})
	h := http.Header{}
	if only.requestNodeList(h); len(only.endpoints()) != 1 || len(h) != 0 {
		t.Errorf("%v, asks %v", only.urls(), h)
	}
	many := make([]string, maxNodes)
	for i := range many {
		many[i] = fmt.Sprintf("10.0.1.%d:7700", i)
	}
	b = newNodeSet([]string{"http://a:1"}, false)
	if b.updateNodes(b.configured[0], many[1:]); len(b.endpoints()) != maxNodes {
		t.Errorf("%d addresses at the limit", len(b.endpoints()))
	}
	if b.updateNodes(b.configured[0], many); len(b.endpoints()) != maxNodes {
		t.Errorf("got %d addresses, want at most %d", len(b.endpoints()), maxNodes)
	}
}

// pushed advertises addr from p and reports whether the node set then contains it.
func (p *endpoint) pushed(b *nodeSet, addr string) bool {
	b.updateNodes(p, []string{addr})
	return len(b.endpoints()) == 2
}

// An unreachable node is skipped with growing backoff until it recovers or no other node is left.
func TestUnreachableNodeBackoff(t *testing.T) {
	b := newNodeSet([]string{"http://a:1", "http://b:1", "http://c:1"}, false)
	now := time.Unix(1000, 0)
	b.now = func() time.Time { return now }
	a, bb, c := b.configured[0], b.configured[1], b.configured[2]
	b.failover(a, io.EOF)
	if b.current() != bb {
		t.Fatalf("at %s", b.current().url)
	}
	b.failover(bb, api.Errorf(503, 5, "no_leader", api.RetryLater, "x")) // it responded, so it is not skipped
	b.failover(a, io.EOF)                                                // a late failure report does not change the current node
	b.failover(c, io.EOF)
	if b.current() != bb || a.fails.Load() != 1 {
		t.Fatalf("the current node is %s; node a failed %d times", b.current().url, a.fails.Load())
	}
	if b.after(bb) != bb {
		t.Errorf("after b comes %s", b.after(bb).url)
	}
	b.markDown(bb) // all are down: round-robin
	if b.after(bb) != c || b.after(c) != a {
		t.Errorf("after b comes %s", b.after(bb).url)
	}
	for _, want := range []time.Duration{2, 4, 8, 16, 32, 64, 64, 64} {
		if got := time.Duration(a.until.Load() - now.UnixNano()); got != want*time.Second {
			t.Fatalf("backoff is %v, want %v", got, want*time.Second)
		}
		now = time.Unix(0, a.until.Load())
		if b.markUp(c); b.after(c) != a {
			t.Fatal("the node is still skipped after its backoff ended")
		}
		b.markDown(a)
	}
	b.markUp(a)
	if b.markUp(bb); b.after(c) != a || a.fails.Load() != 0 {
		t.Error("the node is still skipped after it recovered")
	}
	gone := &endpoint{url: "http://gone:1"}
	if b.after(gone) != a {
		t.Error("the search did not restart at the first node after the current one was removed")
	}
}

// A failed handshake is final only if there is no other node and no node has ever responded.
func TestHandshakeFailure(t *testing.T) {
	b := newNodeSet([]string{"https://a:1", "https://b:1"}, false)
	bad := fmt.Errorf("x: %w", &tls.CertificateVerificationError{Err: errors.New("expired")})
	steps := []struct {
		at    *endpoint
		err   error
		final bool
	}{{b.configured[0], bad, false}, {b.configured[1], io.EOF, false}, {b.configured[0], bad, false}, {b.configured[1], bad, true}, {b.configured[1], tls.RecordHeaderError{}, true},
		{b.configured[1], &net.OpError{Op: "remote error", Err: errors.New("bad certificate")}, true}, {b.configured[1], &net.OpError{Op: "dial", Err: io.EOF}, false}}
	for i, s := range steps {
		var e *api.Error
		if err := b.classify(s.at, s.err); errors.As(err, &e) != s.final || s.final && e.Code != "untrusted_node" || !s.final && err != s.err {
			t.Errorf("step %d: %v", i, err)
		}
	}
	b.markUp(b.configured[0])
	for _, p := range b.configured {
		if err := b.classify(p, bad); err != bad {
			t.Errorf("after a successful response: %v", err)
		}
	}
}

// The node list is fetched on the first request, every few seconds and after a node is lost. A dead
// advertised node costs one attempt. A proxy address is kept although no node advertises it.
func TestNodeDiscovery(t *testing.T) {
	var asked, dead atomic.Int32
	var down atomic.Bool
	var pushed atomic.Value
	url, _ := node(t, func(_ int, w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.Header.Get(api.NodesHeader) != "" {
			asked.Add(1)
			w.Header().Set(api.NodesHeader, pushed.Load().(string))
		}
		problem(w, api.Errorf(409, 5, "x", api.RetryNo, "the end"))
	})
	other, _ := node(t, func(int, http.ResponseWriter, *http.Request) {
		dead.Add(1)
		down.Store(false)
		panic(http.ErrAbortHandler)
	})
	pushed.Store(strings.TrimPrefix(other, "http://"))
	c := dial(t, 0, url)
	now := time.Now()
	c.nodes.now = func() time.Time { return now }
	call := func() {
		t.Helper()
		var e *api.Error
		if _, err := c.Cluster(t.Context()); !errors.As(err, &e) || e.Code != "x" {
			t.Fatal(err)
		}
	}
	for range 3 {
		call()
	}
	if asked.Load() != 1 || len(c.nodes.endpoints()) != 2 {
		t.Errorf("%d node list requests, known nodes %v", asked.Load(), c.nodes.urls())
	}
	now = now.Add(nodeRefreshInterval + 1)
	if call(); asked.Load() != 2 {
		t.Errorf("asked %d times", asked.Load())
	}
	down.Store(true) // until the other was tried
	if call(); asked.Load() != 3 {
		t.Errorf("asked %d times", asked.Load())
	}
	before := dead.Load()
	c.nodes.failover(c.nodes.current(), api.Errorf(503, 5, "no_leader", api.RetryLater, "x"))
	if call(); dead.Load() != before {
		t.Error("the dead node was retried during its backoff")
	}
}

func TestClientsFailOverToDifferentNodes(t *testing.T) {
	next := map[string]int{}
	for range 200 {
		b := newNodeSet([]string{"http://n1:1"}, false)
		b.updateNodes(b.current(), []string{"n1:1", "n2:1", "n3:1"})
		next[b.after(b.current()).url]++
	}
	if next["http://n2:1"] < 50 || next["http://n3:1"] < 50 {
		t.Errorf("the clients of n1 moved to %v", next)
	}
}
