//go:build e2e

package workertest_test

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"sync"

	"github.com/quorate/quorate/node"
)

// A renewalGate is a proxy at the address that a node advertises. It passes only renewals until one follows the
// payment, so a worker that stops renewing cannot complete its task by reconnecting.
type renewalGate struct{ server *httptest.Server }

func (f fixture) openGatedNode() (*node.Node, *renewalGate) {
	gate := &renewalGate{server: httptest.NewUnstartedServer(nil)}
	f.Cleanup(gate.server.Close)
	cfg := node.Edge()
	cfg.Advertise = "api=" + gate.server.Listener.Addr().String()
	return openNodeWith(f.T, cfg), gate
}

func (g *renewalGate) start(p *payment) {
	var http2 http.Protocols // for the TypeScript worker's session
	http2.SetUnencryptedHTTP2(true)
	both := http2
	both.SetHTTP1(true)
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: p.node.APIAddr()}) },
		Transport: &http.Transport{Protocols: &http2},
		ErrorLog:  log.New(io.Discard, "", 0),
	}
	opened := make(chan struct{})
	open := sync.OnceFunc(func() { close(opened) })
	g.server.Config.Protocols = &both
	g.server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if verb := path.Base(r.URL.Path); verb != "start" && verb != "renew" {
			select {
			case <-opened:
			case <-p.Context().Done():
			}
		} else if p.paid.Load() > 0 {
			open()
		}
		proxy.ServeHTTP(w, r)
	})
	g.server.Start()
}
