package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Every certificate is valid at all times, so that no connection depends on a clock. An expiry would protect
// nothing: a node's private key exists only in its memory, beside the CA key. A key rotation revokes them all.
var validFrom, validUntil = time.Unix(0, 0), time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// Node secures a node's connections to its peers. Its methods are safe for concurrent use.
type Node struct {
	cluster, id string
	ring        atomic.Pointer[authorities]

	mu struct {
		sync.Mutex
		cert *tls.Certificate
		of   *authorities
	}
}

// authorities holds the trusted CAs. The first one signs new certificates.
type authorities struct {
	keys  []*ecdsa.PrivateKey
	certs []*x509.Certificate
	chain []*x509.Certificate // links the signing CA to the older ones; see chainOf
	roots []*x509.Certificate // the same CAs, self-signed
}

// NewNode returns the Node for node id in the named cluster, using the keys in r.
func NewNode(r *Ring, cluster, id string) (*Node, error) {
	n := &Node{cluster: cluster, id: id}
	if err := n.Use(r, nil); err != nil {
		return nil, err
	}
	_, err := n.certificate()
	return n, err
}

// Use switches the node to the keys in r and to the given cross-signed certificates, which come from Link.
func (n *Node) Use(r *Ring, links [][]byte) error {
	next := &authorities{}
	for _, k := range r.Keys {
		key := k.authority()
		cert, err := certify(key.Public(), nil, key)
		if err != nil {
			return err
		}
		next.keys, next.certs = append(next.keys, key), append(next.certs, cert)
	}
	next.chain, next.roots = chainOf(next.certs[0], links)
	n.ring.Store(next)
	return nil
}

// name returns the SPIFFE URI that identifies a node in its certificate.
func name(cluster, id string) *url.URL {
	return &url.URL{Scheme: "spiffe", Host: "quorate", Path: "/cluster/" + cluster + "/node/" + id}
}

// certificate returns the node's certificate, which it issues again after a key change.
func (n *Node) certificate() (*tls.Certificate, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ring := n.ring.Load()
	if n.mu.cert != nil && n.mu.of == ring {
		return n.mu.cert, nil
	}
	cert, err := ring.sign(n.leaf(x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth))
	if err != nil {
		return nil, err
	}
	n.mu.cert, n.mu.of = cert, ring
	return cert, nil
}

// leaf returns the template for a node certificate.
func (n *Node) leaf(good ...x509.ExtKeyUsage) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: n.id}, URIs: []*url.URL{name(n.cluster, n.id)},
		NotBefore: validFrom, NotAfter: validUntil, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: good}
}

// sign generates a key pair and issues a certificate from the template leaf.
func (a *authorities) sign(leaf *x509.Certificate) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if leaf.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, a.certs[0], key.Public(), a.keys[0])
	if err != nil {
		return nil, fmt.Errorf("secure: node certificate: %w", err)
	}
	if leaf, err = x509.ParseCertificate(der); err != nil {
		return nil, fmt.Errorf("secure: node certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, nil
}

// Wrap adds TLS to a connection between nodes. The handshake skips certificate verification,
// because certificates name nodes rather than hosts and a rejected peer must be sent the reason.
// Callers must verify the connection with Peer before trusting any data from it.
func (n *Node) Wrap(nc net.Conn, dialled bool) net.Conn {
	cfg := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true,
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.certificate() },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return n.certificate() },
	}
	if dialled {
		return tls.Client(nc, cfg)
	}
	return tls.Server(nc, cfg)
}

// Peer verifies the certificate of a wrapped connection and returns the peer's node ID. Call it
// after the first read, which completes the handshake. It ignores the validity period, which is short in
// earlier releases.
func (n *Node) Peer(nc net.Conn) (nodeID string, err error) {
	t, ok := nc.(*tls.Conn)
	if !ok {
		return "", errors.New("the peer does not use TLS")
	}
	s := t.ConnectionState()
	if !s.HandshakeComplete || len(s.PeerCertificates) == 0 {
		return "", errors.New("the peer presented no certificate")
	}
	c := s.PeerCertificates[0]
	if !slices.ContainsFunc(n.ring.Load().certs, func(a *x509.Certificate) bool { return c.CheckSignatureFrom(a) == nil }) {
		return "", errors.New("the peer's certificate is not from this cluster: the peer was started with another cluster key")
	}
	base := name(n.cluster, "").String()
	if len(c.URIs) == 1 {
		if id, ok := strings.CutPrefix(c.URIs[0].String(), base); ok {
			if id, err = url.PathUnescape(id); err == nil && id != "" {
				return id, nil
			}
		}
	}
	return "", fmt.Errorf("the peer's certificate does not identify a node of cluster %q", n.cluster)
}
