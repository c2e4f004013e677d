package chaos

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
)

// Cluster is a running, secure cluster of three nodes into which [RunOn] injects faults. Its nodes must
// auto-approve the capability pay:counter and no other.
//
// In the methods below, a host name is either a node's ID or, for a client, any other string. Dial and Cut
// are called concurrently. The other methods are called only from the goroutine of RunOn.
type Cluster interface {
	// Nodes returns the API address of each node, by ID.
	Nodes() map[string]string
	// Login returns an administrator's token and the fingerprint of the CA.
	Login(ctx context.Context) (token, fingerprint string, err error)
	// Dial connects a client host to a node or to a listener.
	Dial(ctx context.Context, host, addr string) (net.Conn, error)
	// Listen opens a listener that nodes and clients can reach.
	Listen() (net.Listener, error)
	// Cut blocks traffic in one direction until heal is called, without causing connection errors. "*"
	// matches every host. Cuts may overlap.
	Cut(from, to string) (heal func())
	// Freeze suspends a node until thaw is called.
	Freeze(node string) (thaw func())
	// Kill stops a node abruptly. Stop shuts it down gracefully.
	Kill(node string)
	Stop(ctx context.Context, node string) error
	// Start starts a node without waiting for it to be ready. If the ID is unknown, Start creates a new
	// node with the current cluster key.
	Start(node string) error
	// RotateKey starts a key rotation and saves the new key for later use.
	RotateKey(ctx context.Context) error
	// Backup takes a backup and returns its path.
	Backup(ctx context.Context) (string, error)
	// Restore starts killed nodes from a backup, at their former addresses.
	Restore(ctx context.Context, backup string, nodes []string) error
}

// endpoints gives clients three stable addresses, as DNS names would. When a node is replaced, connections
// to its address go to the node that replaced it.
type endpoints struct {
	cluster Cluster
	token   string   // empty in an upgrade run without authentication
	addrs   []string // addresses of the initial members
	ids     []string // current members; used by the run's goroutine only

	mu         sync.Mutex // guards the fields below
	successors map[string]string
	knownCAs   []string // every CA that the cluster has had
}

func newEndpoints(ctx context.Context, c Cluster) (*endpoints, error) {
	token, fingerprint, err := c.Login(ctx)
	if err != nil {
		return nil, err
	}
	nodes := c.Nodes()
	e := &endpoints{cluster: c, token: token, ids: slices.Sorted(maps.Keys(nodes)), successors: map[string]string{}, knownCAs: []string{fingerprint}}
	for _, id := range e.ids {
		e.addrs = append(e.addrs, nodes[id])
	}
	return e, nil
}

func (e *endpoints) url(addr string) string {
	if e.token == "" {
		return "http://" + addr
	}
	return "https://" + addr
}

// replace points the i-th address at the node with the given ID.
func (e *endpoints) replace(i int, id string) {
	addr := e.cluster.Nodes()[id]
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ids[i], e.successors[e.addrs[i]] = id, addr
}

// directConn hides its local port. A node would otherwise take the fault injector, which stands for a plain network, for
// a proxy, and wait longer for a crashed worker.
type directConn struct{ net.Conn }

func (directConn) LocalAddr() net.Addr { return &net.IPAddr{} }

// config returns an administrator's client settings for a host.
func (e *endpoints) config(host string) client.Config {
	cfg := client.Config{OnlyURLs: true, Token: e.token,
		TLS: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, VerifyConnection: e.verify},
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			e.mu.Lock()
			addr = cmp.Or(e.successors[addr], addr)
			e.mu.Unlock()
			conn, err := e.cluster.Dial(ctx, host, addr)
			if err != nil {
				return nil, err
			}
			return directConn{conn}, nil
		}}
	for _, addr := range e.addrs {
		cfg.URLs = append(cfg.URLs, e.url(addr))
	}
	return cfg
}

// verify accepts a TLS connection if its CA is known. It also accepts and saves a new CA signed by a known one.
func (e *endpoints) verify(s tls.ConnectionState) (err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, known := range slices.Backward(e.knownCAs) {
		if err = authority.Check(known, s.PeerCertificates, time.Now()); err != nil {
			continue
		}
		if ca := authority.Of(s.PeerCertificates[1]); !slices.Contains(e.knownCAs, ca) {
			e.knownCAs = append(e.knownCAs, ca)
		}
		break
	}
	return err
}

// clients returns one client for each member. They share a connection pool.
func (e *endpoints) clients(host string) (nodes []wire.Client) {
	cfg := e.config(host)
	transport := &http.Transport{DialContext: cfg.Dial, TLSClientConfig: cfg.TLS, DisableCompression: true,
		MaxIdleConnsPerHost: submitters + workers + holders + actors*actorActions}
	pool := &http.Client{Transport: transport}
	if e.token != "" {
		pool.Transport = workload.Bearer{Transport: transport, Token: e.token}
	}
	for _, url := range cfg.URLs {
		nodes = append(nodes, wire.Client{Base: url, HTTP: pool})
	}
	return nodes
}
