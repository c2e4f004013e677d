package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/socket"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/ops"
)

// listenAPI opens the API listener. With a cluster key it serves TLS, and also accepts plaintext
// while the cluster does not require tokens.
func (n *Node) listenAPI() (err error) {
	if n.cfg.NoListen {
		return nil
	}
	if n.api = n.cfg.APIListener; n.api != nil {
		return nil // the caller's listener handles TLS
	}
	listen := net.Listen
	if n.cfg.hooks.Listen != nil {
		listen = n.cfg.hooks.Listen
	}
	if n.api, err = listen("tcp", n.cfg.APIAddr); err != nil {
		return fmt.Errorf("API address: %w", err)
	}
	switch {
	case n.cfg.TLSCert != "":
		s, err := pki.NewServer(pki.Files{Cert: n.cfg.TLSCert, Key: n.cfg.TLSKey, CA: n.cfg.TLSCA}, n.cfg.Logger, n.cfg.clock.System)
		if err != nil {
			return fmt.Errorf("API certificate: %w", err)
		}
		conf := s.Config()
		if n.cfg.certificate = s; n.cfg.ring != nil {
			conf = n.cfg.ring.APIBeside(s, n.names)
		}
		n.api = tls.NewListener(n.api, conf)
	case n.cfg.ring != nil:
		n.api = pki.OptionalTLS(n.api, n.cfg.ring.API(n.names), func() bool { return !n.requireToken.Load() })
	}
	return nil
}

// names returns the host names and IP addresses for the API's certificate.
func (n *Node) names() []string {
	names := []string{"localhost", "127.0.0.1", "::1", n.id.NodeID}
	if own, err := os.Hostname(); err == nil {
		names = append(names, own)
	}
	for _, addr := range []string{n.cfg.APIAddr, n.advertised.Load().api} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			names = append(names, host)
		}
	}
	for _, ip := range gossip.HostIPs() {
		names = append(names, ip.String())
	}
	for _, host := range n.cfg.AllowHosts {
		if host != "*" {
			names = append(names, host)
		}
	}
	return names
}

// scheme returns the URL scheme for requests to other nodes' APIs.
func (n *Node) scheme() string {
	if n.cfg.ring != nil {
		return "https://"
	}
	return "http://"
}

// apiAuthenticator authenticates API callers.
type apiAuthenticator struct {
	n *Node
	authn.Authenticator
}

func newAPIAuthenticator(n *Node) *apiAuthenticator {
	return &apiAuthenticator{n, authn.Authenticator{TokenService: func() (*authn.Service, error) {
		c, err := n.member()
		if err != nil {
			return nil, err
		}
		return c.tokenService, nil
	}}}
}

// Enter implements ops.Authenticator.
func (d *apiAuthenticator) Enter(r *http.Request, o *ops.Operation) (context.Context, func(), error) {
	if d.n.requireToken.Load() {
		return d.Authenticator.Enter(r, o)
	}
	return d.Welcome(r, o, d.n.cfg.ring != nil)
}

// proxyHandler returns the handler of the credential proxy. It always requires a token, even if the API
// does not.
func (n *Node) proxyHandler(d *apiAuthenticator) func(http.ResponseWriter, *http.Request) error {
	use := &ops.Operation{Name: "use_credential", Scope: ops.Work, Bound: true}
	return func(w http.ResponseWriter, r *http.Request) error {
		ctx, leave, err := d.Prove(r, proxy.TokenOf(r), use)
		if err != nil {
			proxy.Challenge(w, r, err)
			return err
		}
		defer leave()
		c, err := n.member()
		if err != nil {
			return err
		}
		return ops.Denied(ctx, use.Name, c.proxy.Serve(w, r.WithContext(ctx)))
	}
}

// socketFile is the admin socket. It needs no token, because anyone who can open it can also read
// the data directory.
const socketFile = "admin.sock"

// serveAdmin serves the handler h on the admin socket. The handler must not require authentication.
func (n *Node) serveAdmin(h http.Handler) {
	if !n.cfg.onDisk() || n.cfg.NoListen {
		return
	}
	path := filepath.Join(n.cfg.DataDir, socketFile)
	l, err := socket.Listen(path)
	if err != nil {
		n.cfg.Logger.Warn("cannot open the admin socket; creating a token requires an existing token", "layer", "L2", "path", path, "error", err)
		return
	}
	named := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who := api.Caller{Name: cmp.Or(text.Header(r.Header.Get("X-Quorate-Actor"), MaxNameBytes), "admin"), Known: api.KnownSocket, Roles: []string{api.RoleAdmin}}
		h.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), who)))
	})
	n.socket = &http.Server{Handler: contain.Handler(n.cfg.Logger, named), Protocols: n.server.Protocols, HTTP2: n.server.HTTP2, ReadHeaderTimeout: n.server.ReadHeaderTimeout,
		IdleTimeout: n.server.IdleTimeout, MaxHeaderBytes: n.server.MaxHeaderBytes, ErrorLog: n.server.ErrorLog, BaseContext: n.server.BaseContext}
	served := n.drain.listen(l)
	n.wg.Go(func() { _ = n.socket.Serve(served) }) // returns when the node closes
}

// closeAPI shuts down the API server and the admin socket.
func (n *Node) closeAPI(ctx context.Context) {
	for _, s := range []*http.Server{n.socket, n.server} {
		if s != nil && s.Shutdown(ctx) != nil {
			s.Close()
		}
	}
	n.framedConns.Wait()
	if n.server == nil && n.api != nil {
		n.api.Close()
	}
}
