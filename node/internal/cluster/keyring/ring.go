package keyring

import (
	"slices"
	"sync"

	"github.com/quorate/quorate/node/internal/cluster/pki"
)

// Ring holds this node's copy of the cluster secrets. Its methods are safe for concurrent use.
type Ring struct {
	*pki.Node
	dir    Dir
	gossip func(keys [][]byte) error

	mu struct {
		sync.Mutex
		ring  pki.Ring
		links [][]byte
		saved bool // links are in dir
	}
}

// Dir persists a node's keys and the cross-signed certificates of past rotations.
type Dir interface {
	SaveRing(pki.Ring) error
	Links() [][]byte
	SaveLinks([][]byte) error
}

// Open returns a Ring that initially holds r and saves every change in dir.
func Open(dir Dir, r pki.Ring, n *pki.Node) (*Ring, error) {
	k := &Ring{Node: n, dir: dir, gossip: func([][]byte) error { return nil }}
	k.mu.ring, k.mu.links, k.mu.saved = r, dir.Links(), true
	return k, n.Use(&r, k.mu.links)
}

// OnGossip registers a callback that receives the gossip keys whenever they change.
func (k *Ring) OnGossip(told func(keys [][]byte) error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.gossip = told
}

// Now returns the current secrets.
func (k *Ring) Now() pki.Ring {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.ring
}

// Authority returns the CA fingerprint that clients pin.
func (k *Ring) Authority() string {
	r := k.Now()
	return r.Authority()
}

// SetSeal stores the cluster's key for signing resume tokens (pki.Ring.Seal). After a rotation or a restore,
// that key cannot be derived from the current cluster key.
func (k *Ring) SetSeal(seal []byte) error {
	return k.change(func(r pki.Ring) pki.Ring { return pki.Ring{Keys: r.Keys, Seal: seal} })
}

// change calls the function next on the key ring, saves the result and switches to it.
func (k *Ring) change(next func(pki.Ring) pki.Ring) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := next(k.mu.ring)
	if slices.Equal(r.Keys, k.mu.ring.Keys) && slices.Equal(r.Seal, k.mu.ring.Seal) {
		return nil
	}
	if err := k.dir.SaveRing(r); err != nil {
		return err
	}
	k.mu.ring = r
	if err := k.Use(&r, k.mu.links); err != nil {
		return err
	}
	return k.gossip(r.Gossip())
}

// link installs and saves the cross-signed certificates that let clients pinned to an older CA verify the
// current one.
func (k *Ring) link(links [][]byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.saved && slices.EqualFunc(links, k.mu.links, slices.Equal) {
		return nil
	}
	k.mu.links = links
	if err := k.Use(&k.mu.ring, links); err != nil {
		return err
	}
	err := k.dir.SaveLinks(links)
	k.mu.saved = err == nil
	return err
}
