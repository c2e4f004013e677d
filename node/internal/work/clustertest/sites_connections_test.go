//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// middlebox is a NAT or a proxy between the link and the hub, which forgets idle connections.
type middlebox struct {
	timeout time.Duration // 0: it forgets none
	drop    string        // silent, reset or close

	dials, sessions atomic.Int32
}

type middleboxConn struct {
	net.Conn
	box       *middlebox
	idle      *time.Timer
	forgotten atomic.Bool
}

func (m *middlebox) wrap(conn net.Conn) net.Conn {
	m.dials.Add(1)
	if m.timeout == 0 {
		return conn
	}
	c := &middleboxConn{Conn: conn, box: m}
	c.idle = time.AfterFunc(m.timeout, func() {
		c.forgotten.Store(true)
		if m.drop == "close" {
			conn.Close()
		}
	})
	return c
}

func (c *middleboxConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.idle.Reset(c.box.timeout)
	}
	return n, err
}

func (c *middleboxConn) Write(b []byte) (int, error) {
	if !c.forgotten.Load() {
		c.idle.Reset(c.box.timeout)
		return c.Conn.Write(b)
	}
	if c.box.drop == "reset" {
		c.Conn.Close()
	}
	return len(b), nil
}

// restartBehind replaces the link with one whose connections pass through a middlebox.
func (l *linked) restartBehind(box *middlebox) {
	l.check(l.stop())
	cfg := l.config(l.site)
	// In virtual time, a comparison can start at the very instant at which the site closes an unused connection.
	cfg.Site = l.site.Client(client.Config{ForLink: true})
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := l.uplink.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return box.wrap(conn), nil
	}
	cfg.OnStatus = func(online bool) {
		if online {
			box.sessions.Add(1)
		}
	}
	l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) })
	l.hub.Advance(30 * time.Second)
}

// crossOne runs a task, and returns the time until its origin has the result.
func (w way) crossOne(key string) time.Duration {
	w.t.Helper()
	began := time.Now()
	id := w.origin.Nodes[0].MustSubmitMany(1, w.spec(w.plain, ""))[0]
	w.complete(w.work(w.plain), `"`+key+`"`)
	w.expectResult(id, `"`+key+`"`)
	return time.Since(began)
}

func TestUploadAfterAPauseNeedsNoHandshake(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		box := &middlebox{}
		l.restartBehind(box)
		l.up().crossOne("first")
		for _, pause := range []time.Duration{90 * time.Second, 5 * time.Minute, 9 * time.Minute} {
			before := box.dials.Load()
			l.hub.Advance(pause)
			l.up().crossOne(pause.String())
			if dials := box.dials.Load() - before; dials != 0 {
				t.Errorf("an upload after %v opened %d connections, want none", pause, dials)
			}
		}
	})
}

func TestDroppedIdleConnectionIsNoOutage(t *testing.T) {
	for drop, limit := range map[string]time.Duration{"silent": 4 * time.Second, "reset": time.Second, "close": time.Second} {
		t.Run(drop, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
				box := &middlebox{timeout: 61 * time.Second, drop: drop}
				l.restartBehind(box)
				for i, w := range []way{l.up(), l.up(), l.down(), l.down()} {
					if took := w.crossOne(fmt.Sprint(i)); took > limit {
						t.Errorf("task %d (%s) took %v, want at most %v", i, w.plain, took, limit)
					}
					l.hub.Advance(3 * time.Minute)
				}
				if sessions := box.sessions.Load(); sessions != 1 {
					t.Errorf("the link went online %d times, want once", sessions)
				}
			})
		})
	}
}

var standardHeaders = []string{"Content-Type", "Date", "X-Request-Id"}

// Like some web application firewalls, the proxy refuses a request with an Expect header.
func TestLinkWorksBehindAProxyThatChecksHeaders(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		hub, err := url.Parse(l.hub.Nodes[0].URL)
		l.check(err)
		proxy := httputil.NewSingleHostReverseProxy(hub)
		proxy.Transport = &http.Transport{DialContext: l.uplink.Dial, TLSClientConfig: l.hub.TLS.Clone(), DisableKeepAlives: true}
		proxy.ErrorLog = log.New(t.Output(), "", 0)
		proxy.ModifyResponse = func(resp *http.Response) error {
			for _, name := range standardHeaders {
				if resp.Header.Get(name) == "" {
					t.Errorf("the response to %s lacks %s", resp.Request.URL.Path, name)
				}
			}
			return nil
		}
		l.file.Addresses = []string{l.hub.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if got, want := r.UserAgent(), "Go-http-client/1.1"; got != want {
				t.Errorf("%s has the User-Agent %q, want %q", r.URL.Path, got, want)
			}
			if r.Header.Get("Expect") != "" {
				http.Error(w, "forbidden header", http.StatusForbidden)
				return
			}
			proxy.ServeHTTP(w, r)
		}))}
		box := &middlebox{}
		l.restartBehind(box)
		for i, w := range []way{l.up(), l.up(), l.down()} {
			w.crossOne(fmt.Sprint(i))
			l.hub.Advance(3 * time.Minute)
		}
		if sessions := box.sessions.Load(); sessions != 1 {
			t.Errorf("the link went online %d times, want once", sessions)
		}
	})
}

func TestHubOmitsHeadersOnlyOnRequest(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		l.up().crossOne("first") // the hub knows the device
		l.check(l.stop())
		site, err := l.site.Admin.LinkConnect(t.Context(), api.LinkConnect{LinkRef: api.LinkRef{Site: shop}, Inbound: []string{"count:*"}})
		l.check(err)
		for _, c := range []struct {
			name     string
			identity api.SiteIdentity
			prefer   []string
			status   int
			short    bool
		}{
			{"a link of 0.4.0", site.Identity, nil, http.StatusOK, false},
			{"a direct link", site.Identity, []string{"terse"}, http.StatusOK, true},
			{"a refusal", api.SiteIdentity{ClusterID: "another"}, []string{"terse"}, http.StatusConflict, false},
		} {
			body, err := json.Marshal(api.LinkCompare{LinkRef: api.LinkRef{Site: shop, FleetID: shop, Identity: &c.identity}})
			l.check(err)
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, l.hub.Nodes[0].URL+"/v1/links/compare", bytes.NewReader(body))
			l.check(err)
			req.Close = true
			req.Header = http.Header{"Content-Type": {"application/json"}, "Prefer": c.prefer}
			resp, err := l.hub.HTTP(l.file.Token).Do(req)
			l.check(err)
			l.check(resp.Body.Close())
			if resp.StatusCode != c.status {
				t.Errorf("%s: got the status %d, want %d", c.name, resp.StatusCode, c.status)
			}
			for _, name := range standardHeaders {
				if omitted := resp.Header.Get(name) == ""; omitted != c.short {
					t.Errorf("%s: %s is omitted: %v, want %v", c.name, name, omitted, c.short)
				}
			}
		}
	})
}
