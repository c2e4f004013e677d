package peer

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/pki"
)

// keyed gives a node the key k and a certificate for id, regardless of the ID that it claims.
func keyed(t testing.TB, k pki.Key, id string) func(*Config) {
	r := pki.NewRing(k)
	g, err := pki.NewNode(&r, "test", id)
	if err != nil {
		t.Fatal(err)
	}
	return func(c *Config) { c.Guard = g }
}

// Nodes that share a key communicate normally, including snapshots and bootstrap. A node with no
// key, the wrong key or another node's name is rejected with a reason, which the rejecting node
// logs.
func TestGuard(t *testing.T) {
	k := pki.NewKey()
	a, b := startNode(t, 1, keyed(t, k, "n1")), startNode(t, 2, keyed(t, k, "n2"))
	b.SetForm(func(q []byte) []byte { return append([]byte("answer to "), q...) })
	introduce(a, b)
	a.want(t, event{what: "up", from: 2})
	b.want(t, event{what: "up", from: 1})
	if got, err := a.Call(t.Context(), 2, 7, []byte(strings.Repeat("x", 1<<20))); err != nil || len(got) < 1<<20 {
		t.Errorf("a call: %d bytes, %v", len(got), err)
	}
	if got, err := a.CallForm(t.Context(), b.addr(), []byte("form")); err != nil || string(got) != "answer to form" {
		t.Errorf("forming: %q, %v", got, err)
	}
	for _, c := range []struct {
		name string
		opts []func(*Config)
		want string
	}{
		{"without the key", nil, "does not use TLS"},
		{"another key", []func(*Config){keyed(t, pki.NewKey(), "n3")}, "another cluster key"},
		{"another's name", []func(*Config){keyed(t, k, "n2")}, `claims to be node "n3", but its certificate is for "n2"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := startNode(t, 3, c.opts...)
			for from, to := range map[*testNode]string{x: b.addr(), b: x.addr()} {
				_, err := from.CallForm(t.Context(), to, []byte("form"))
				var r *RefusedError
				if !errors.As(err, &r) || r.Code != RefusedIdentity || !strings.Contains(r.Text, c.want) {
					// A node without the key cannot parse TLS. It gets the rejection reason or
					// reports an invalid hello.
					if c.opts == nil && from == b && strings.Contains(fmt.Sprint(err), "does not use TLS") {
						continue
					}
					t.Errorf("%d is told %v, want %s", from.id, err, c.want)
				}
			}
		})
	}
	a.none(t)
}
