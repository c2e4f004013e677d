package authority

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Scheme is the prefix of a CA fingerprint.
const Scheme = "sha256:"

// HintPrefix starts an ALPN protocol name with which a client says that it pins a cluster's CA. The
// first digits of the fingerprint follow; without digits, any cluster is meant. The protocol is never
// negotiated. A node that has a certificate from another CA presents its cluster's certificate to
// such a client.
const HintPrefix = "quorate-ca/"

// hintDigits is the number of fingerprint digits in a hint.
const hintDigits = 16

// Hinted reports whether a client that offers the given ALPN protocols pins the CA with the
// fingerprint hash.
func Hinted(offered []string, hash string) bool {
	return slices.ContainsFunc(offered, func(p string) bool {
		digits, ok := strings.CutPrefix(p, HintPrefix)
		return ok && strings.HasPrefix(hash, Scheme+digits)
	})
}

// Hint returns the ALPN protocol name with which a client asks for a chain that leads to one CA, however many key
// rotations ago that was retired. hash must be a valid fingerprint.
func Hint(hash string) string { return HintPrefix + hash[len(Scheme):][:hintDigits] }

// CommonName is the subject of every cluster's CA.
const CommonName = "Quorate cluster authority"

// Of returns the fingerprint of a CA certificate, which is the hash of its public key.
func Of(ca *x509.Certificate) string {
	sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	return Scheme + hex.EncodeToString(sum[:])
}

// Pin returns a TLS configuration that accepts only certificates issued by the CA with the given
// fingerprint, or by a newer CA that it has signed. Host names are not checked, because the CA
// issues certificates only to the cluster's nodes.
func Pin(hash string) (*tls.Config, error) { return Follow(hash, nil) }

// Follow is like [Pin], but calls newer when a server presents a newer CA. The client should pin
// that fingerprint from then on.
func Follow(hash string, newer func(hash string)) (*tls.Config, error) {
	hash = strings.ToLower(strings.TrimSpace(hash))
	if b, err := hex.DecodeString(strings.TrimPrefix(hash, Scheme)); err != nil || len(b) != sha256.Size || !strings.HasPrefix(hash, Scheme) {
		return nil, fmt.Errorf("%.100q is not a CA fingerprint: want %s followed by 64 hexadecimal digits", hash, Scheme)
	}
	protos := []string{Hint(hash), HintPrefix, "http/1.1"} // the cluster forgets an old CA
	trust := &pins{hashes: []string{hash}}
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: protos, InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		now, err := trust.verify(s.PeerCertificates)
		if err == nil && now != hash && newer != nil {
			newer(now)
		}
		return err
	}}, nil
}

// maxPins limits the fingerprints that a configuration remembers.
const maxPins = 8

// pins holds the configured fingerprint, followed by those of the latest CAs that descend from it. A node's chain
// covers only its last key rotations, which a long-running client would otherwise outlive.
type pins struct {
	mu     sync.Mutex
	hashes []string // immutable
}

// verify checks a server's chain, and returns and remembers the fingerprint of its CA.
func (p *pins) verify(chain []*x509.Certificate) (ca string, err error) {
	p.mu.Lock()
	hashes := p.hashes
	p.mu.Unlock()
	inChain := func(hash string) bool {
		return slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return Of(c) == hash })
	}
	if err := Check(hashes[max(slices.IndexFunc(hashes, inChain), 0)], chain, time.Now()); err != nil {
		return "", err
	}
	ca = Of(chain[1])
	if chain[0].CheckSignatureFrom(chain[1]) != nil { // the verified path may not include it
		return hashes[0], nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.hashes, ca) {
		p.hashes = slices.Concat(p.hashes[:1], p.hashes[max(len(p.hashes)-maxPins+2, 1):], []string{ca})
	}
	return ca, nil
}

// Find returns the CA certificate that a server presents. It does not verify the chain.
func Find(chain []*x509.Certificate) (*x509.Certificate, error) {
	if len(chain) > 1 && chain[1].IsCA {
		return chain[1], nil
	}
	return nil, errors.New("the server sent no CA certificate: it is not a node of a cluster with a key, or a proxy is terminating TLS")
}

// Check verifies that chain was issued by the CA with the given fingerprint, or by a CA that it has
// signed. chain starts with the server's certificate, followed by its CA's.
func Check(hash string, chain []*x509.Certificate, now time.Time) error {
	if err := check(hash, chain, now); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

func check(hash string, chain []*x509.Certificate, now time.Time) error {
	ca, err := Find(chain)
	if err != nil {
		return err
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	known := false
	for _, c := range chain[1:] {
		if between.AddCert(c); subtle.ConstantTimeCompare([]byte(Of(c)), []byte(hash)) == 1 {
			known = true
			roots.AddCert(c)
		}
	}
	if !known {
		return fmt.Errorf("the server belongs to another cluster: its CA fingerprint is %s, not %s", Of(ca), hash)
	}
	if chain[0].CheckSignatureFrom(ca) == nil && descendsFrom(hash, chain[1:], now) {
		roots.AddCert(ca)
		between = nil
	}
	_, err = chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	if late := (x509.CertificateInvalidError{}); errors.As(err, &late) && late.Reason == x509.Expired {
		return fmt.Errorf("the server's certificate is valid from %s to %s, but the time on this machine is %s: check both clocks",
			chain[0].NotBefore.UTC().Format(time.DateTime), chain[0].NotAfter.UTC().Format(time.DateTime), now.UTC().Format(time.DateTime))
	}
	return err
}

// descendsFrom reports whether each certificate is a valid cluster CA, signed by the next, up to one with the given
// fingerprint. [x509.Certificate.Verify] cannot follow a long chain: it tries every CA with the issuer's name, which
// all have, and stops after 100 signatures.
func descendsFrom(hash string, cas []*x509.Certificate, now time.Time) bool {
	for i, c := range cas {
		valid := c.Subject.CommonName == CommonName && !now.Before(c.NotBefore) && !now.After(c.NotAfter)
		if !valid || i > 0 && cas[i-1].CheckSignatureFrom(c) != nil {
			return false
		}
		if Of(c) == hash {
			return true
		}
	}
	return false
}
