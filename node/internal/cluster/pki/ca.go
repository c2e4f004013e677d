package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"

	"github.com/quorate/quorate/node/api/authority"
)

// caName is the subject of every CA. A rotation is a key rollover under one name (RFC 5280, section
// 3.2), and verifiers tell the keys apart by their key identifiers. The name must not change:
// clients trust CA certificates of earlier releases, whose nodes also sign under it during an upgrade.
const caName = authority.CommonName

// certify creates a CA certificate. If the parameter by is nil, the certificate is self-signed. Otherwise it
// is cross-signed by the CA given in that parameter. The result is the same on every node.
func certify(public crypto.PublicKey, by *x509.Certificate, key *ecdsa.PrivateKey) (*x509.Certificate, error) {
	seed, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return nil, fmt.Errorf("secure: creating CA certificate: %w", err)
	}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: caName},
		NotBefore: validFrom, NotAfter: validUntil,
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true}
	if by == nil {
		by = ca
	} else {
		// Go omits the identifier if the issuer has the subject's name. OpenSSL then takes the
		// certificate for self-signed.
		ca.AuthorityKeyId = by.SubjectKeyId
		seed = append(seed, by.RawSubjectPublicKeyInfo...)
	}
	serial := sha256.Sum256(seed)
	ca.SerialNumber = new(big.Int).SetBytes(serial[:16])
	der, err := x509.CreateCertificate(nil, ca, by, public, key) // no randomness: a deterministic signature (RFC 6979)
	if err != nil {
		return nil, fmt.Errorf("secure: creating CA certificate: %w", err)
	}
	return x509.ParseCertificate(der)
}

// Link returns the old CA's certificate and the new CA's certificate cross-signed by the old one.
// With them, a client that trusts the old CA can verify a server that uses the new one.
func Link(old, next Key) (own, cross []byte, err error) {
	key := old.authority()
	a, err := certify(key.Public(), nil, key)
	if err != nil {
		return nil, nil, err
	}
	b, err := certify(next.authority().Public(), a, key)
	if err != nil {
		return nil, nil, err
	}
	return a.Raw, b.Raw, nil
}

// chainOf returns the CA certificates that follow a leaf issued by signer. Each is signed by the
// next, and only the last is self-signed, because OpenSSL stops at the first self-signed certificate.
// links holds pairs from [Link], the cross-signed certificate first and the newest pair first. Pairs
// that are damaged or do not lead to signer are ignored. roots has the self-signed certificate of each CA in chain.
func chainOf(signer *x509.Certificate, links [][]byte) (chain, roots []*x509.Certificate) {
	root := signer
	for ; len(links) >= 2; links = links[2:] {
		pair, err := x509.ParseCertificates(slices.Concat(links[0], links[1]))
		if err == nil && len(pair) == 2 && authority.Of(pair[0]) == authority.Of(root) && pair[0].CheckSignatureFrom(pair[1]) == nil {
			chain = append(chain, pair[0])
			roots = append(roots, root)
			root = pair[1]
		}
	}
	return append(chain, root), append(roots, root)
}

// defaultRotations is how many key rotations a chain covers, unless the client names an older CA. TLS libraries and
// proxies limit the length of a chain, and the manual's nginx configuration allows this one.
const defaultRotations = 8

// hinted returns the index in chain of the newest CA that a client's ALPN protocols name, or -1.
func (a *authorities) hinted(offered []string) int {
	return slices.IndexFunc(a.chain, func(ca *x509.Certificate) bool { return slices.Contains(offered, authority.Hint(authority.Of(ca))) })
}

// chainFor returns the part of chain that a client with the given ALPN protocols receives.
func (a *authorities) chainFor(offered []string) (list [][]byte) {
	root := max(a.hinted(offered), min(len(a.chain)-1, defaultRotations))
	for _, ca := range a.chain[:root] {
		list = append(list, ca.Raw)
	}
	return append(list, a.roots[root].Raw)
}

// PEM returns the self-signed CA certificates of the ring's keys, the signing key first.
func (r *Ring) PEM() ([]byte, error) {
	var list [][]byte
	for _, k := range r.Keys {
		key := k.authority()
		cert, err := certify(key.Public(), nil, key)
		if err != nil {
			return nil, err
		}
		list = append(list, cert.Raw)
	}
	return EncodePEM(list), nil
}

// PEM is like [Ring.PEM], for the keys that the node uses now.
func (n *Node) PEM() []byte {
	var list [][]byte
	for _, c := range n.ring.Load().certs {
		list = append(list, c.Raw)
	}
	return EncodePEM(list)
}

// EncodePEM encodes DER certificates as PEM.
func EncodePEM(certs [][]byte) (text []byte) {
	for _, der := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

// DecodePEM is the inverse of [EncodePEM]. It skips text that is not PEM.
func DecodePEM(text []byte) (certs [][]byte) {
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		certs = append(certs, b.Bytes)
	}
	return certs
}
