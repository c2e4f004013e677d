package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/line"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/cluster/forwarded"
	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/server/catalog"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/server/streaming"
	"github.com/quorate/quorate/node/internal/server/web"
)

// serve starts the HTTP API.
func (n *Node) serve() {
	sc, wc := streaming.Config{Logger: n.cfg.Logger, Lines: &n.framedConns}, web.Config{MaxPayloadBytes: n.cfg.MaxPayloadBytes, Logger: n.cfg.Logger, StreamPrefix: streaming.Prefix,
		Dial: n.cfg.hooks.Dial, Hosts: append([]string{n.cfg.APIAddr}, n.cfg.AllowHosts...)}
	n.cfg.apiBudget(&wc, &sc)
	wc.LongestOperation = n.longestOperation
	wc.Settled = n.settledAndServing
	wc.Alive = n.alive
	if n.cfg.ring != nil {
		wc.Trust, wc.CA = n.cfg.ring.Trust(), n.cfg.ring.PEM
	}
	table := catalog.New(n.service)
	d := newAPIAuthenticator(n)
	wc.Proxy, wc.ProxyPrefix = n.proxyHandler(d), proxy.Prefix
	n.addOptionalServers(&wc, table, d)
	mine := wc         // configuration of the admin socket
	mine.Console = nil // browsers cannot open a Unix socket
	mine.Hosts, mine.Streams = []string{web.AnyHost}, streaming.New(n, sc)
	wc.Authenticator, sc.Authenticator = d, d
	wc.Streams = streaming.New(n, sc)
	wc.Version = Version()
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	handler := n.drain.track(n.calls.Track(n.withNodeList(n.publicHandler(table, wc))))
	if n.cfg.TLSCA != "" { // not for a custom TLS listener, where many callers may share a certificate
		handler = pki.WithCertCaller(handler)
	}
	n.server = &http.Server{
		Handler:   contain.Handler(n.cfg.Logger, n.expectPings(handler)),
		Protocols: protocols, HTTP2: n.cfg.http2Limits(), ConnState: n.connState,
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog:    slog.NewLogLogger(n.cfg.Logger.With("layer", "L2").Handler(), slog.LevelWarn),
		BaseContext: func(net.Listener) context.Context { return n.ctx }, ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return pki.ConnContext(web.ConnContext(liveness.ConnContext(ctx, c), c), c)
		}}
	n.serveAdmin(n.drain.track(n.calls.Track(n.withNodeList(web.New(n, table, mine)))))
	n.accept(n.inProcess)
	if n.cfg.NoListen {
		n.cfg.Logger.Info("running without sockets", "layer", "L2", "version", Version(), "data_dir", n.cfg.DataDir)
		return
	}
	n.accept(n.api)
	n.cfg.Logger.Info("listening", "layer", "L2", "version", Version(), "api", n.APIAddr(), "peer", n.PeerAddr(), "gossip", n.GossipAddr(), "data_dir", n.cfg.DataDir,
		"told_api", n.advertised.Load().api, "told_peer", n.advertised.Load().peer)
}

func (n *Node) connState(c net.Conn, state http.ConnState) {
	n.drain.requests.ConnState(c, state)
	liveness.ConnState(c, state)
}

// accept serves the API on l until the node closes.
func (n *Node) accept(l net.Listener) {
	l = n.drain.listen(liveness.Listener{Listener: limiter.Listen(l, n.cfg.connections())})
	n.wg.Go(func() {
		if err := n.server.Serve(l); !errors.Is(err, http.ErrServerClosed) && !n.drain.closing.Load() {
			n.fail(fmt.Errorf("API: %w", err))
		}
	})
}

// withNodeList adds the API addresses of all nodes to the response if the request asks for them. A
// client that was configured with one node can then fail over to the others. An HTTP/1.0 request
// comes through a reverse proxy, whose clients may be unable or forbidden to reach the nodes.
func (n *Node) withNodeList(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !r.ProtoAtLeast(1, 1) {
			r.Header.Set(api.NodesHeader, api.NoNodes)
		}
		if asked := r.Header.Get(api.NodesHeader); asked != "" && asked != api.NoNodes && n.isMember() {
			w.Header().Set(api.NodesHeader, strings.Join(n.core.Load().APIAddrs(), ","))
		}
		next.ServeHTTP(w, r)
	})
}

// pingAfter is the keepalive interval of event streams. An HTTP/2 connection is closed if the client does not
// respond for 5/3 of this interval (25 s).
const pingAfter = 15 * time.Second

func (c *Config) pingAfter() time.Duration { return cmp.Or(c.hooks.PingAfter, pingAfter) }

// http2PingInterval is how long an HTTP/2 connection may be idle before the node pings it.
func (c *Config) http2PingInterval() time.Duration { return min(c.pingAfter(), line.NodeTimes.Beat) }

// expectPings is middleware that tells package liveness how often an HTTP/2 connection is pinged, and which
// connections belong to a proxy. The end of an HTTP/1.0 connection does not show at all that the agent has exited.
func (n *Node) expectPings(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 {
			liveness.From(r.Context()).Expect(n.cfg.http2PingInterval())
		} else if !r.ProtoAtLeast(1, 1) {
			liveness.From(r.Context()).Abandoned()
		}
		if forwarded.Proxied(r) {
			liveness.From(r.Context()).SetProxied()
		}
		next.ServeHTTP(w, r)
	})
}

// http2Limits bounds the memory of one HTTP/2 connection, and detects half-open ones.
func (c *Config) http2Limits() *http.HTTP2Config {
	return &http.HTTP2Config{MaxConcurrentStreams: 1024, MaxReadFrameSize: 256 << 10, MaxReceiveBufferPerStream: 1 << 20,
		MaxReceiveBufferPerConnection: 4<<20 - 1, WriteByteTimeout: 30 * time.Second,
		SendPingTimeout: c.http2PingInterval(), PingTimeout: c.pingAfter()*5/3 - c.http2PingInterval()}
}

// nonMemberMetrics returns the metrics handler of a non-member: a gateway, or a node whose cluster
// has not formed yet.
func (n *Node) nonMemberMetrics() http.Handler {
	r := route.ProcessMetrics(Version())
	members := prometheus.NewGauge(prometheus.GaugeOpts{Name: "quorate_l5_gateway_members", Help: "Cluster members that this gateway can forward requests to."})
	for _, u := range n.Gateway() {
		if u != "" {
			members.Inc()
		}
	}
	r.MustRegister(n.cfg.repair.Metrics()...)
	r.MustRegister(members, health.CertificateGauge(n.cfg.certificate))
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{})
}
