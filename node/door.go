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
	"github.com/quorate/quorate/node/internal/access"
	"github.com/quorate/quorate/node/internal/console"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/proxy"
	"github.com/quorate/quorate/node/internal/secure"
)

// listenAPI opens the address that callers use. With a cluster key it speaks TLS; and
// without, too, as long as the cluster asks nobody who they are.
func (n *Node) listenAPI() (err error) {
	if n.api = n.cfg.APIListener; n.api != nil {
		return nil // it has its own TLS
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
		s, err := secure.NewServer(secure.Files{Cert: n.cfg.TLSCert, Key: n.cfg.TLSKey, CA: n.cfg.TLSCA}, n.cfg.Logger, n.cfg.Now)
		if err != nil {
			return fmt.Errorf("the API's certificate: %w", err)
		}
		n.api = tls.NewListener(n.api, s.Config())
	case n.cfg.ring != nil:
		n.api = secure.Either(n.api, n.cfg.ring.API(n.names), func() bool { return !n.asks.Load() })
	}
	return nil
}

// names are what callers may call this node by.
func (n *Node) names() []string {
	names := []string{"localhost", "127.0.0.1", "::1", n.id.NodeID}
	if own, err := os.Hostname(); err == nil {
		names = append(names, own)
	}
	for _, addr := range []string{n.cfg.APIAddr, n.told.Load().api} {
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

// scheme is how this node speaks to the others' APIs.
func (n *Node) scheme() string {
	if n.cfg.ring != nil {
		return "https://"
	}
	return "http://"
}

// door lets callers of the API in.
type door struct {
	n *Node
	access.Door
}

func newDoor(n *Node) *door {
	return &door{n, access.Door{Access: func() (*access.Access, error) {
		c, err := n.member()
		if err != nil {
			return nil, err
		}
		return c.access, nil
	}}}
}

// Enter implements ops.Door.
func (d *door) Enter(r *http.Request, o *ops.Operation) (context.Context, func(), error) {
	if d.n.asks.Load() {
		return d.Door.Enter(r, o)
	}
	return d.Welcome(r, o, d.n.cfg.ring != nil)
}

// company is the login by which people get into the console; nil: there is none.
func (c *Config) company() *console.Company {
	if c.OIDCIssuer == "" {
		return nil
	}
	return &console.Company{Issuer: c.OIDCIssuer, Client: c.OIDCClient, Secret: c.OIDCSecretFile, Groups: c.OIDCGroups}
}

// proxied sends agents' calls on. They need a token wherever they come from.
func (n *Node) proxied(d *door) func(http.ResponseWriter, *http.Request) error {
	use := &ops.Operation{Name: "use_credential", Scope: ops.Work, Bound: true}
	return func(w http.ResponseWriter, r *http.Request) error {
		ctx, leave, err := d.Prove(r, proxy.TokenOf(r), use)
		if err != nil {
			return err
		}
		defer leave()
		c, err := n.member()
		if err != nil {
			return err
		}
		return c.proxy.Serve(w, r.WithContext(ctx))
	}
}

// socketFile is where this host's administrator asks without a token: whoever may open
// it may read the whole data directory.
const socketFile = "admin.sock"

// serveAdmin serves the socket; h asks nobody.
func (n *Node) serveAdmin(h http.Handler) {
	if n.cfg.FS != nil {
		return // there is no directory
	}
	path := filepath.Join(n.cfg.DataDir, socketFile)
	l, err := socket.Listen(path)
	if err != nil {
		n.cfg.Logger.Warn("the administrator's socket is not there: tokens can be made by who has one", "layer", "L2", "path", path, "error", err)
		return
	}
	named := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who := api.Caller{Name: cmp.Or(text.Header(r.Header.Get("X-Quorate-Actor"), MaxNameBytes), "admin"), Known: api.KnownSocket, Roles: []string{api.RoleAdmin}}
		h.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), who)))
	})
	n.socket = &http.Server{Handler: named, Protocols: n.server.Protocols, HTTP2: n.server.HTTP2, ReadHeaderTimeout: n.server.ReadHeaderTimeout,
		IdleTimeout: n.server.IdleTimeout, MaxHeaderBytes: n.server.MaxHeaderBytes, ErrorLog: n.server.ErrorLog, BaseContext: n.server.BaseContext}
	n.wg.Go(func() { _ = n.socket.Serve(l) }) // it ends with the node
}

// closeAPI ends what callers use.
func (n *Node) closeAPI(ctx context.Context) {
	for _, s := range []*http.Server{n.socket, n.server} {
		if s != nil && s.Shutdown(ctx) != nil {
			s.Close()
		}
	}
	n.lines.Wait()
	if n.server == nil && n.api != nil {
		n.api.Close()
	}
}
