package resource

import (
	"crypto/sha256"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// reencryptInterval is how often the control leader looks for secrets under an old cluster key.
const reencryptInterval = 500 * time.Millisecond

// Store gives a node access to the resources of all kinds.
type Store struct {
	r    *route.Router
	ring *keyring.Ring // nil if the cluster has no key
}

// NewStore returns the store of r's node.
func NewStore(r *route.Router, ring *keyring.Ring) *Store { return &Store{r, ring} }

// Run starts the loop that re-encrypts secrets after a key rotation.
func (s *Store) Run() {
	if s.ring != nil {
		s.r.Loop(func() { s.r.Every(reencryptInterval, s.reencrypt) })
	}
}

// purpose returns the associated data that binds a ciphertext to its resource.
func purpose(id control.ResourceID) string { return "resource\x00" + id.SecretName() }

// encrypt encrypts a secret with the current cluster key, which must exist, and also returns the key's fingerprint.
func (s *Store) encrypt(id control.ResourceID, secret []byte) (key string, sealed []byte) {
	k := s.ring.Now().Keys[0]
	return k.Authority(), k.Seal(secret, purpose(id))
}

func (s *Store) decrypt(x *control.Resource) ([]byte, error) {
	if s.ring != nil {
		ring := s.ring.Now()
		if key, ok := ring.Find(x.Key); ok {
			if secret, err := key.Open(x.Sealed, purpose(x.ResourceID)); err == nil {
				return secret, nil
			}
		}
	}
	return nil, problem.CredentialSealed.Errorf("cannot decrypt the secret of %s %.80q: it was encrypted with a different cluster key", x.ResourceID.Kind, x.ResourceID.Name)
}

// reencrypt re-encrypts secrets that use an old cluster key. It runs only on the control shard's leader. All
// members can decrypt the result, because they receive a key before it becomes the current one.
func (s *Store) reencrypt() {
	if leader, _ := s.r.Leaders.Of(spec.ControlShard); leader != s.r.ID.RaftID {
		return
	}
	var all []*control.Resource
	if s.r.Control.View(func(c *control.Control) { all = c.Resources("") }); len(all) == 0 {
		return
	}
	current := s.ring.Authority()
	for _, x := range all {
		if x.Key == "" || x.Key == current {
			continue
		}
		if secret, err := s.decrypt(x); err == nil { // otherwise Kind.Secret reports the error
			c := &control.SecretReseal{Name: x.SecretName(), Was: sha256.Sum256(x.Sealed)}
			c.Key, c.Sealed = s.encrypt(x.ResourceID, secret)
			s.r.Propose(spec.ControlShard, []ledger.Command{c}) // a failure is retried on the next tick
		}
	}
}
