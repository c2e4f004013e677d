package webhook

import (
	"crypto/sha256"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

func purpose(name string) string { return "outlet\x00" + name }

// seal stores secret in x, encrypted if the cluster has a key.
func (n *Service) seal(x *ledger.Outlet, secret string) {
	if x.Sealed = []byte(secret); secret == "" || n.ring == nil {
		return
	}
	r := n.ring.Now()
	x.Key, x.Sealed = r.Keys[0].Authority(), r.Keys[0].Seal([]byte(secret), purpose(x.Name))
}

// Secret returns a destination's secret in plaintext.
func (n *Service) Secret(x *ledger.Outlet) (string, error) {
	if x.Key == "" {
		return string(x.Sealed), nil
	}
	if n.ring != nil {
		r := n.ring.Now()
		if key, ok := r.Find(x.Key); ok {
			if b, err := key.Open(x.Sealed, purpose(x.Name)); err == nil {
				return string(b), nil
			}
		}
	}
	return "", problem.InvalidWebhook.Errorf("the cluster key cannot decrypt the secret of %s; set a new secret", x.Name)
}

// reseal encrypts plaintext secrets, and those under an old key, with the current signing key. It
// runs only on the control shard leader. All members have a key before it becomes the signing key.
func (n *Service) reseal() {
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return
	}
	r := n.ring.Now()
	first := r.Keys[0].Authority()
	for _, x := range n.all.Load().destinations {
		if len(x.Sealed) == 0 || x.Key == first {
			continue
		}
		secret, err := n.Secret(x)
		if err != nil {
			continue // reported by `quorate doctor`
		}
		n.Propose(spec.ControlShard, []ledger.Command{&ledger.SecretReseal{Name: x.Name, Was: sha256.Sum256(x.Sealed), Key: first, Sealed: r.Keys[0].Seal([]byte(secret), purpose(x.Name))}})
	}
}
