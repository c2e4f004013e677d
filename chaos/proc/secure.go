package proc

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/api/socket"
	"github.com/quorate/quorate/node/client"
)

// keyFile returns the path of the cluster key file.
func (c *Cluster) keyFile() string { return filepath.Join(c.dir, "cluster.key") }

// SetKey sets the cluster key that nodes are started with from now on.
func (c *Cluster) SetKey(key []byte) error { return os.WriteFile(c.keyFile(), key, 0o600) }

// socket returns the path of the node's admin socket, which needs no token.
func (n *Node) socket() string { return filepath.Join(n.Data, "admin.sock") }

// Prober returns an HTTP client and base URL for status checks, independent of the workload's
// connections.
func (n *Node) Prober() (c *http.Client, base string) {
	if !n.cluster.cfg.Secure {
		return probes, n.URL()
	}
	return &http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return socket.Dial(ctx, n.socket()) }}}, "http://localhost"
}

// Client returns a client configuration for the cluster. On a secure cluster, it creates a token
// with the given name and roles.
func (c *Cluster) Client(ctx context.Context, name string, roles ...string) (client.Config, error) {
	cfg := client.Config{URLs: c.URLs(), Actor: name}
	if !c.cfg.Secure {
		return cfg, nil
	}
	admin, err := client.New(client.Config{URLs: []string{"unix:" + c.nodes[0].socket()}})
	if err != nil {
		return cfg, fmt.Errorf("proc: %w", err)
	}
	defer admin.Close()
	v, err := admin.Cluster(ctx)
	if err != nil {
		return cfg, fmt.Errorf("proc: %w", err)
	}
	t, err := admin.CreateToken(ctx, api.NewToken{Name: name, Roles: roles})
	if err != nil {
		return cfg, fmt.Errorf("proc: token: %w", err)
	}
	cfg.Token = t.Token
	cfg.TLS, err = authority.Pin(v.Authority)
	return cfg, err
}
