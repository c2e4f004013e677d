package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api/authority"
)

// served returns the chain that a client with the configuration c gets from a node.
func served(n *Node, c *tls.Config) ([]*x509.Certificate, error) {
	a, b := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		server := n.API(func() []string { return []string{"n"} })
		server.SessionTicketsDisabled = true
		_ = tls.Server(a, server).Handshake()
	}()
	defer func() { b.Close(); <-done }()
	_ = b.SetDeadline(time.Now().Add(30 * time.Second)) // a pipe has no buffer, so an alert can block
	client := tls.Client(b, c)
	err := client.Handshake()
	return client.ConnectionState().PeerCertificates, err
}

// rotated returns count+1 keys and the links between them, newest first.
func rotated(t *testing.T, count int) (keys []Key, links [][]byte) {
	keys = []Key{NewKey()}
	for i := range count {
		keys = append(keys, NewKey())
		old, cross, err := Link(keys[i], keys[i+1])
		if err != nil {
			t.Fatal(err)
		}
		links = append([][]byte{cross, old}, links...)
	}
	return keys, links
}

func nodeWith(t *testing.T, k Key, links [][]byte) *Node {
	n, err := NewNode(ringOf(k), "c", "n")
	if err == nil {
		err = n.Use(ringOf(k), links)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func pemOf(t *testing.T, k Key) []byte {
	b, err := ringOf(k).PEM()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// releasedPEM returns k's CA certificate as release 688a257 created it.
func releasedPEM(t *testing.T, k Key) []byte {
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Quorate cluster authority"}, NotBefore: time.Unix(0, 0),
		NotAfter: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC), KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, k.authority().Public(), k.authority())
	if err != nil {
		t.Fatal(err)
	}
	return EncodePEM([][]byte{der})
}

// After eight rotations, a client may trust any of the nine CAs, by fingerprint or by certificate.
func TestChainLeadsToEveryEarlierCA(t *testing.T) {
	keys, links := rotated(t, 8)
	n := nodeWith(t, keys[8], links)
	trusted := [][]byte{releasedPEM(t, keys[0]), append(pemOf(t, NewKey()), pemOf(t, keys[1])...)} // the second is a bundle of two clusters
	var chain []*x509.Certificate
	for i, k := range keys {
		trusted = append(trusted, pemOf(t, k))
		pin, err := authority.Pin(k.Authority())
		if err == nil {
			chain, err = served(n, pin)
		}
		if err != nil {
			t.Fatalf("pinned CA %d: %v", i, err)
		}
	}
	serials := map[string]bool{}
	for i, c := range chain {
		if serials[c.SerialNumber.String()] = true; c.CheckSignatureFrom(chain[min(i+1, len(chain)-1)]) != nil {
			t.Errorf("certificate %d is not signed by the next", i)
		}
	}
	if len(serials) != 10 {
		t.Errorf("%d serial numbers in a chain of %d", len(serials), len(chain))
	}
	for i, text := range trusted {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(text)
		if _, err := served(n, &tls.Config{RootCAs: roots, ServerName: "n"}); err != nil {
			t.Errorf("Go, CA file %d: %v", i, err)
		}
	}
	t.Run("openssl", func(t *testing.T) {
		for i, text := range trusted {
			if out, err := opensslVerify(t, text, chain); err != nil {
				t.Errorf("CA file %d: %v: %s", i, err, out)
			}
		}
		if _, err := opensslVerify(t, pemOf(t, NewKey()), chain); err == nil {
			t.Error("another cluster's CA verifies the chain")
		}
	})
}

func opensslVerify(t *testing.T, ca []byte, chain []*x509.Certificate) ([]byte, error) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("openssl is not installed") // optional tool
	}
	var raw [][]byte
	for _, c := range chain {
		raw = append(raw, c.Raw)
	}
	cmd := exec.Command("openssl", "verify", "-x509_strict", "-CAfile", "ca", "-untrusted", "rest", "leaf")
	cmd.Dir = t.TempDir()
	for name, b := range map[string][]byte{"ca": ca, "rest": EncodePEM(raw[1:]), "leaf": EncodePEM(raw[:1])} {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cmd.CombinedOutput()
}

// A node serves only the links that lead to its signing key.
func TestChainIgnoresOtherLinks(t *testing.T) {
	keys, links := rotated(t, 2)
	for name, c := range map[string]struct {
		key   Key
		links [][]byte
		want  int
	}{
		"a rotation that has not reached this node": {keys[1], links, 2},
		"another cluster's links":                   {NewKey(), links, 1},
		"a damaged link":                            {keys[2], [][]byte{links[0], links[1], links[2][:50], links[3], links[0]}, 2},
	} {
		if chain := nodeWith(t, c.key, c.links).ring.Load().chain; len(chain) != c.want || authority.Of(chain[0]) != c.key.Authority() {
			t.Errorf("%s: %d CA certificates, want %d", name, len(chain), c.want)
		}
	}
}

func TestCACertificateIsReproducible(t *testing.T) {
	k := NewKey()
	if !bytes.Equal(pemOf(t, k), nodeWith(t, k, nil).PEM()) {
		t.Error("a node and the key file yield different certificates")
	}
}

// The ledger keeps 256 rotations. A client gets more than eight only as far as it asks for them.
func TestLongChainEndsAtTheClientsCA(t *testing.T) {
	const rotations = 256
	keys, links := rotated(t, rotations)
	n := nodeWith(t, keys[rotations], links)
	for _, age := range []int{0, 9, 60, rotations} {
		hash := keys[rotations-age].Authority()
		pin, _ := authority.Pin(hash)
		chain, err := served(n, pin)
		if want := max(age, defaultRotations) + 2; err != nil || len(chain) != want {
			t.Fatalf("a pin of %d rotations ago: got %d certificates, %v; want %d", age, len(chain), err, want)
		}
		if gap := append(chain[:4:4], chain[5:]...); age > 0 && authority.Check(hash, gap, time.Now()) == nil {
			t.Errorf("a pin of %d rotations ago accepts a chain with a gap", age)
		}
	}
	const goLimit = 49 // of x509.Certificate.Verify
	for age, protocols := range map[int][]string{defaultRotations: nil, goLimit: {authority.Hint(keys[rotations-goLimit].Authority()), "http/1.1"}} {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pemOf(t, keys[rotations-age]))
		if chain, err := served(n, &tls.Config{RootCAs: roots, ServerName: "n", NextProtos: protocols}); err != nil || len(chain) != age+2 {
			t.Errorf("a CA file of %d rotations ago: got %d certificates, %v; want %d", age, len(chain), err, age+2)
		}
	}
}
