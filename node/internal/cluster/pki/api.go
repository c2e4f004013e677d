package pki

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"

	"github.com/quorate/quorate/node/api/authority"
)

// apiCert caches the node's API certificate, which is signed by the cluster CA.
type apiCert struct {
	n     *Node
	names func() []string

	mu   sync.Mutex
	cert *tls.Certificate
	had  []string // host names in cert
	of   *authorities
}

// API returns the TLS configuration for the node's API listener. The callback names returns the host names
// and IP addresses for the certificate, which may change. Clients that pin the CA can use any host name.
func (n *Node) API(names func() []string) *tls.Config {
	s := &apiCert{n: n, names: names}
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}, GetCertificate: s.withChain}
}

// APIBeside returns the TLS configuration for an API listener that has the certificate files s. A client
// that pins this cluster's CA gets the node's own certificate instead, because it would reject any other.
// Invitations, saved logins and gateways therefore work with any certificate file. The rules for client
// certificates apply to both.
func (n *Node) APIBeside(s *Server, names func() []string) *tls.Config {
	own := n.API(names)
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, ring := s.current(), n.ring.Load()
		pinned := func(ca *x509.Certificate) bool { return authority.Hinted(hello.SupportedProtos, authority.Of(ca)) }
		if slices.ContainsFunc(ring.chain, pinned) || slices.ContainsFunc(ring.certs, pinned) {
			c = c.Clone()
			c.Certificates, c.GetCertificate = nil, own.GetCertificate
		}
		return c, nil
	}}
}

// withChain returns the certificate, followed by the CAs of which the client trusts one.
func (s *apiCert) withChain(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	ring := s.n.ring.Load()
	leaf, err := s.current(ring)
	if err != nil {
		return nil, err
	}
	cert := *leaf
	cert.Certificate = slices.Concat(leaf.Certificate, ring.chainFor(hello.SupportedProtos))
	return &cert, nil
}

func (s *apiCert) current(ring *authorities) (*tls.Certificate, error) {
	names := s.names()
	slices.Sort(names)
	names = slices.Compact(names)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cert != nil && slices.Equal(names, s.had) && s.of == ring {
		return s.cert, nil
	}
	leaf := s.n.leaf(x509.ExtKeyUsageServerAuth)
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		} else if name != "" {
			leaf.DNSNames = append(leaf.DNSNames, name)
		}
	}
	cert, err := ring.sign(leaf)
	if err != nil {
		return nil, err
	}
	s.cert, s.had, s.of = cert, names, ring
	return cert, nil
}

// Trust returns a client TLS configuration that accepts only certificates issued by the cluster CA.
func (n *Node) Trust() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{authority.HintPrefix, "http/1.1"}, InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		var err error
		for _, a := range n.ring.Load().certs {
			if err = authority.Check(authority.Of(a), s.PeerCertificates, s.PeerCertificates[0].NotBefore); err == nil { // ignore clocks, like Peer
				break
			}
		}
		return err
	}}
}
