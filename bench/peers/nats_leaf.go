package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/quorate/quorate/bench/internal/harness"
)

const (
	leafSubject      = "store.bench"
	leafStream       = "UPLOADS"
	leafDrainTimeout = time.Hour
)

// natsLeaf is a hub of three NATS servers and one leaf node, each with its own JetStream domain.
type natsLeaf struct {
	sync     string // sync_interval; empty for the default
	counted  bool   // the leaf connects through the proxy
	readings int    // in each message; default 1

	group     *processes
	proxy     *harness.Proxy
	conns     []*nats.Conn
	hub, site jetstream.JetStream
	sourced   jetstream.Stream // at the hub
}

func (n *natsLeaf) close() {
	for _, c := range n.conns {
		c.Close()
	}
	if n.group != nil {
		n.group.close()
	}
	if n.proxy != nil {
		n.proxy.Close()
	}
}

// start starts the servers and creates the site's stream. It returns once the hub can see that stream.
func (n *natsLeaf) start(ctx context.Context) error {
	hubAddr, siteAddr, err := n.startServers()
	if err != nil {
		return err
	}
	if n.hub, err = n.connect(ctx, hubAddr); err != nil {
		return err
	}
	if n.site, err = n.connect(ctx, siteAddr); err != nil {
		return err
	}
	if _, err := n.site.CreateStream(ctx, jetstream.StreamConfig{Name: leafStream, Subjects: []string{leafSubject}}); err != nil {
		return err
	}
	remote, err := jetstream.NewWithDomain(n.hub.Conn(), "site")
	if err != nil {
		return err
	}
	return harness.Retry(ctx, readyWait, func() error {
		if _, err := remote.Stream(ctx, leafStream); err != nil {
			return err
		}
		// This succeeds only once the hub has a leader and three servers for a stream.
		if _, err := n.hub.CreateStream(ctx, jetstream.StreamConfig{Name: "READY", Replicas: natsServers}); err != nil {
			return err
		}
		return n.hub.DeleteStream(ctx, "READY")
	})
}

func (n *natsLeaf) startServers() (hubAddr, siteAddr string, err error) {
	addrs, group, err := newProcesses(3*natsServers + 1)
	if err != nil {
		return "", "", err
	}
	n.group = group
	clients := addrs[:natsServers]
	routes := addrs[natsServers : 2*natsServers]
	leaves := addrs[2*natsServers : 3*natsServers]
	siteAddr = addrs[3*natsServers]
	keyPair := filepath.Join(group.dir, "hub.pem")
	if err := writeKeyPair(keyPair); err != nil {
		return "", "", err
	}
	for i := range natsServers {
		cluster := fmt.Sprintf("cluster {\n name: hub\n listen: %q\n routes: [%s]\n}\n", routes[i], quotedURLs("nats", routes))
		// Without no_advertise, the leaf would learn addresses that bypass the proxy.
		listener := fmt.Sprintf("leafnodes {\n listen: %q\n no_advertise: true\n tls {\n cert_file: %q\n key_file: %[2]q\n }\n}\n", leaves[i], keyPair)
		if err := n.startServer(fmt.Sprint("n", i+1), "hub", clients[i], cluster+listener); err != nil {
			return "", "", err
		}
	}
	if n.counted {
		if n.proxy, err = harness.NewProxy(leaves); err != nil {
			return "", "", err
		}
		leaves = n.proxy.Addrs
	}
	remote := fmt.Sprintf("leafnodes {\n remotes: [{\n urls: [%s]\n tls {\n ca_file: %q\n }\n }]\n}\n", quotedURLs("tls", leaves), keyPair)
	return clients[0], siteAddr, n.startServer("site", "site", siteAddr, remote)
}

func (n *natsLeaf) startServer(name, domain, addr, more string) error {
	interval := ""
	if n.sync != "" {
		interval = "sync_interval: " + n.sync
	}
	path := filepath.Join(n.group.dir, name)
	text := fmt.Sprintf("server_name: %s\nlisten: %q\njetstream {\n store_dir: %q\n domain: %s\n %s\n}\n%s", name, addr, path, domain, interval, more)
	if err := os.WriteFile(path+".conf", []byte(text), 0o600); err != nil {
		return err
	}
	return n.group.start(name, "nats-node", path+".conf")
}

func quotedURLs(scheme string, addrs []string) string {
	var urls []string
	for _, addr := range addrs {
		urls = append(urls, fmt.Sprintf("%q", scheme+"://"+addr))
	}
	return strings.Join(urls, ", ")
}

// writeKeyPair writes a self-signed certificate for the loopback address, and its key, to one file.
func writeKeyPair(path string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	return os.WriteFile(path, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), 0o600)
}

func (n *natsLeaf) connect(ctx context.Context, addr string) (jetstream.JetStream, error) {
	var conn *nats.Conn
	err := harness.Retry(ctx, readyWait, func() (err error) {
		conn, err = nats.Connect("nats://" + addr)
		return err
	})
	if err != nil {
		return nil, err
	}
	n.conns = append(n.conns, conn)
	return jetstream.New(conn)
}

// publish stores the i-th upload at the site. Its message ID is the key of Quorate's upload.
func (n *natsLeaf) publish(ctx context.Context, i int) error {
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	_, err := n.site.Publish(ctx, leafSubject, harness.Readings(max(n.readings, 1)), jetstream.WithMsgID(fmt.Sprint("shop-store-", i)))
	return err
}

func (n *natsLeaf) fill(ctx context.Context, uploads int) error {
	return harness.ForEach(ctx, natsPending, uploads, n.publish)
}

// drain creates the hub's stream, and waits until it has the site's uploads.
func (n *natsLeaf) drain(ctx context.Context, uploads int) (err error) {
	n.sourced, err = n.hub.CreateStream(ctx, jetstream.StreamConfig{Name: "SOURCED", Replicas: natsServers,
		Sources: []*jetstream.StreamSource{{Name: leafStream, Domain: "site"}}})
	if err != nil {
		return err
	}
	return n.awaitSourced(ctx, uploads, leafDrainTimeout)
}

// cross publishes the i-th upload, and waits until the hub has it.
func (n *natsLeaf) cross(ctx context.Context, i int) error {
	if err := n.publish(ctx, i); err != nil {
		return err
	}
	return n.awaitSourced(ctx, i+1, readyWait)
}

func (n *natsLeaf) awaitSourced(ctx context.Context, uploads int, timeout time.Duration) error {
	return harness.Retry(ctx, timeout, func() error {
		info, err := n.sourced.Info(ctx)
		if err == nil && info.State.Msgs != uint64(uploads) {
			err = fmt.Errorf("the hub has %d messages, want %d", info.State.Msgs, uploads)
		}
		return err
	})
}
