package pki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/quorate/quorate/node/api/authority"
)

// A key is read in any common file format. An invalid or truncated key is rejected with an error
// that gives the cause but not the key.
func TestReadKey(t *testing.T) {
	k := NewKey()
	text := k.Text()
	wide := []byte{0xff, 0xfe}
	for _, c := range utf16.Encode([]rune(text + "\r\n")) {
		wide = append(wide, byte(c), byte(c>>8))
	}
	for name, b := range map[string]string{"as printed": text + "\n", "CRLF": text + "\r\n", "with a mark": "\ufeff" + text, "UTF-16": string(wide), "quoted": `"` + text + `"`, "bare": text} {
		if got, err := ReadKey([]byte(b)); err != nil || !got.Equal(k) {
			t.Errorf("%s: %v", name, err)
		}
	}
	other := []byte(text)
	other[len(other)-20] ^= 1
	for b, want := range map[string]string{"": "no cluster key", "hello": "no cluster key", text[:len(text)-1]: "truncated or altered", string(other): "altered", text + " " + text: "truncated or altered"} {
		_, err := ReadKey([]byte(b))
		if err == nil || !strings.Contains(err.Error(), want) || len(b) > 40 && strings.Contains(err.Error(), b[30:40]) {
			t.Errorf("%q: %v, want %s", b, err, want)
		}
	}
	if s := fmt.Sprintf("%v %+v %#v %s", k, k, k, k); strings.Contains(s, text[30:40]) || strings.Contains(s, fmt.Sprint(k[0], " ", k[1])) {
		t.Errorf("shown: %s", s)
	}
	if first, again := k.Authority(), k.Authority(); first != again || first == NewKey().Authority() {
		t.Error("what follows from a key is not its own")
	}
}

func ringOf(keys ...Key) *Ring {
	r := NewRing(keys[0])
	r.Keys = keys
	return &r
}

// A key ring round-trips, and its encryption key outlives the first cluster key.
func TestRing(t *testing.T) {
	a, b := NewKey(), NewKey()
	r := NewRing(a)
	seal := r.Seal
	for what, x := range map[string]struct {
		ring  Ring
		signs Key
		keys  int
	}{"one": {r, a, 1}, "both": {r.With(b, false), a, 2}, "the new one first": {r.With(b, true), b, 2}, "again": {r.With(a, true), a, 1}} {
		got, err := ReadRing([]byte(x.ring.Text()))
		if err != nil || len(got.Keys) != x.keys || got.Authority() != x.signs.Authority() || string(got.Seal) != string(seal) {
			t.Errorf("%s: %d keys, %v", what, len(got.Keys), err)
		}
	}
	if _, err := ReadRing([]byte(r.Text() + "quorate-seal-1-AAAA")); err == nil {
		t.Error("a cut seal is taken")
	}
}

// A client that trusts an old CA accepts a server with the newest CA and learns that CA.
func TestClientsFollowCARotation(t *testing.T) {
	keys := []Key{NewKey(), NewKey(), NewKey()}
	var links [][]byte
	for i := range 2 {
		old, cross, err := Link(keys[i], keys[i+1])
		if err != nil {
			t.Fatal(err)
		}
		links = append([][]byte{cross, old}, links...)
	}
	n, err := NewNode(ringOf(keys[2]), "c", "n")
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Use(ringOf(keys[2]), links); err != nil {
		t.Fatal(err)
	}
	greet := func(hash string) (newer string, err error) {
		conf, err := authority.Follow(hash, func(h string) { newer = h })
		if err != nil {
			t.Fatal(err)
		}
		a, b := net.Pipe()
		defer a.Close()
		defer b.Close()
		go func() { _ = tls.Server(a, n.API(func() []string { return []string{"n"} })).Handshake() }()
		err = tls.Client(b, conf).Handshake()
		return newer, err
	}
	for i, k := range keys {
		newer, err := greet(k.Authority())
		if want := map[bool]string{true: keys[2].Authority()}[i < 2]; err != nil || newer != want {
			t.Errorf("by authority %d: told of %q, %v", i, newer, err)
		}
	}
	if _, err := greet(NewKey().Authority()); err == nil || !strings.Contains(err.Error(), "another cluster") {
		t.Errorf("by another's: %v", err)
	}
}

// shake runs a handshake between two nodes and returns the client identity that the server saw.
func shake(t *testing.T, server, client *Node) (met string, err error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	deadline := time.Now().Add(60 * time.Second)
	_, _ = a.SetDeadline(deadline), b.SetDeadline(deadline)
	s, c := server.Wrap(a, false), client.Wrap(b, true)
	go func() { _, _ = c.Write([]byte("hello")) }()
	if _, err := io.ReadFull(s, make([]byte, 5)); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Peer(a); err == nil {
		t.Error("a connection without TLS proves something")
	}
	return server.Peer(s)
}

func TestMutualAuthentication(t *testing.T) {
	k := NewKey()
	node := func(k Key, cluster, id string) *Node {
		n, err := NewNode(ringOf(k), cluster, id)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	server := node(k, "prod 1", "n/1")
	expired := node(k, "prod 1", "n2")
	leaf := expired.leaf(x509.ExtKeyUsageClientAuth)
	leaf.NotAfter = leaf.NotBefore.Add(24 * time.Hour)
	var err error
	if expired.mu.cert, err = expired.ring.Load().sign(leaf); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		client *Node
		want   string
	}{
		{"a peer", node(k, "prod 1", "n2"), "n2"},
		{"a name that needs escaping", node(k, "prod 1", "n 2/a"), "n 2/a"},
		{"an expired certificate of an earlier release", expired, "n2"},
		{"another key", node(NewKey(), "prod 1", "n2"), "another cluster key"},
		{"another cluster", node(k, "test", "n2"), "does not identify a node of cluster"},
	} {
		t.Run(c.name, func(t *testing.T) {
			met, err := shake(t, server, c.client)
			if err != nil {
				met = err.Error()
			}
			if !strings.Contains(met, c.want) {
				t.Errorf("%s, want %s", met, c.want)
			}
		})
	}
}

func FuzzReadKey(f *testing.F) {
	f.Add([]byte(NewKey().Text()))
	f.Add([]byte("quorate-cluster-key-1-"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if k, err := ReadKey(b); err == nil {
			if again, err := ReadKey([]byte(k.Text())); err != nil || !again.Equal(k) {
				t.Error("read, but not again")
			}
		}
	})
}

// A secret decrypts only with the same key and purpose, and the ciphertext does not reveal it.
func TestSealedSecrets(t *testing.T) {
	k := NewKey()
	sealed := k.Seal([]byte("s3cret"), "github")
	if strings.Contains(string(sealed), "s3cret") || string(sealed) == string(k.Seal([]byte("s3cret"), "github")) {
		t.Error("it can be read, or told from another")
	}
	if b, err := k.Open(sealed, "github"); err != nil || string(b) != "s3cret" {
		t.Errorf("%q, %v", b, err)
	}
	cut := sealed[:len(sealed)-1]
	for what, open := range map[string]func() ([]byte, error){
		"another key": func() ([]byte, error) { return NewKey().Open(sealed, "github") }, "another purpose": func() ([]byte, error) { return k.Open(sealed, "gitlab") },
		"cut": func() ([]byte, error) { return k.Open(cut, "github") }, "nothing": func() ([]byte, error) { return k.Open(nil, "github") },
	} {
		if b, err := open(); err == nil || len(b) > 0 {
			t.Errorf("%s opens it: %q", what, b)
		}
	}
}
