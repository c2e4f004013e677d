package realtime

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
)

// AdminSocket is the name of the admin socket in a data directory.
const AdminSocket = "admin.sock"

// SecureCluster is a cluster with a cluster key, whose callers need tokens.
type SecureCluster struct {
	*Cluster
	Admin *client.Client // uses the first node's admin socket
}

func StartSecure(t *testing.T, count int) *SecureCluster {
	t.Helper()
	key := node.NewClusterKey()
	c := Start(t, count, func(cfg *node.Config) {
		cfg.ClusterKey = key
		if count == 1 {
			Single(cfg)
		}
	})
	c.AwaitAPIAddrs()
	g := &SecureCluster{Cluster: c}
	g.Admin = g.Socket(0)
	return g
}

// Socket returns a client of node i's admin socket.
func (c *SecureCluster) Socket(i int) *client.Client {
	c.T.Helper()
	cl, err := client.New(client.Config{URLs: []string{"unix:" + filepath.Join(ConfigOf(c.Nodes[i]).DataDir, AdminSocket)}})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(cl.Close)
	return cl
}

// As creates a token and returns a client of node i that uses it.
func (c *SecureCluster) As(i int, want api.NewToken) (*client.Client, api.Token) {
	c.T.Helper()
	x, err := c.Admin.CreateToken(c.T.Context(), want)
	if err != nil {
		c.T.Fatal(err)
	}
	return c.With(i, x.Token), x
}

func (c *SecureCluster) With(i int, token string) *client.Client {
	c.T.Helper()
	conf, err := authority.Pin(RingOf(c.Nodes[i]).Authority())
	if err != nil {
		c.T.Fatal(err)
	}
	cl, err := client.New(client.Config{URLs: []string{"https://" + c.Nodes[i].APIAddr()}, TLS: conf, Token: token, Patience: 5 * time.Second})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(cl.Close)
	return cl
}
