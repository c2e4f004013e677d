package gossip

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/hashicorp/memberlist"
)

// table holds the live members, copied from memberlist events. It is also memberlist's delegate.
// Delegate methods run under memberlist's lock, so they must not block or call memberlist.
type table struct {
	onPanic  func(any)     // may be nil
	changed  chan struct{} // capacity 1
	conflict chan conflict // dropped when full; events repeat while the conflict lasts
	foreign  chan Member   // nodes of a different cluster with the same name; also dropped when full
	bad      func(nodeID string, err error)

	mu struct {
		sync.Mutex
		members map[string]Member
		meta    []byte   // this node's encoded Meta
		cluster [16]byte // this node's cluster ID; zero before bootstrap
	}
}

// conflict is a node that claims a member's ID at another address.
type conflict struct{ Member }

func newTable(bad func(string, error)) *table {
	t := &table{changed: make(chan struct{}, 1), conflict: make(chan conflict, 16), foreign: make(chan Member, 16), bad: bad}
	t.mu.members = map[string]Member{}
	return t
}

func address(n *memberlist.Node) string {
	return net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
}

// NotifyJoin implements memberlist.EventDelegate.
func (t *table) NotifyJoin(n *memberlist.Node) {
	m, err := t.decode(n.Meta)
	if err != nil {
		t.bad(n.Name, err)
		t.NotifyLeave(n)
		return
	}
	t.mu.Lock()
	t.mu.members[n.Name] = Member{NodeID: n.Name, Addr: address(n), Meta: m}
	t.mu.Unlock()
	t.wake()
}

// NotifyUpdate implements memberlist.EventDelegate.
func (t *table) NotifyUpdate(n *memberlist.Node) { t.NotifyJoin(n) }

// NotifyLeave implements memberlist.EventDelegate.
func (t *table) NotifyLeave(n *memberlist.Node) {
	t.mu.Lock()
	delete(t.mu.members, n.Name)
	t.mu.Unlock()
	t.wake()
}

// decode wraps decodeMeta for use on memberlist's goroutines. It treats a panic as invalid
// metadata.
func (t *table) decode(b []byte) (m Meta, err error) {
	err = errMeta
	defer t.recoverPanic()
	return decodeMeta(b)
}

// recoverPanic, when deferred, passes a panic to [Config.OnPanic].
func (t *table) recoverPanic() {
	if t.onPanic == nil {
		return
	}
	if p := recover(); p != nil {
		t.onPanic(p)
	}
}

func (t *table) wake() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (t *table) NotifyConflict(_, other *memberlist.Node) {
	m, _ := t.decode(other.Meta) // invalid metadata is still a conflict
	select {
	case t.conflict <- conflict{Member{NodeID: other.Name, Addr: address(other), Meta: m}}:
	default:
	}
}

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes of a different cluster with the
// same name, which can be contacted when an address is reassigned. Otherwise nodes with the same ID
// in the two clusters would shadow each other.
func (t *table) NotifyAlive(n *memberlist.Node) error {
	m, err := t.decode(n.Meta)
	if err != nil || !t.isForeign(m) { // NotifyJoin handles invalid metadata
		return nil
	}
	select {
	case t.foreign <- Member{NodeID: n.Name, Addr: address(n), Meta: m}:
	default:
	}
	return errForeign
}

// NotifyMerge implements memberlist.MergeDelegate. It rejects state from a different cluster, where
// a dead node would cast suspicion on a local node with the same ID. It accepts state that includes
// a node of this cluster, because a node without a cluster may know nodes of both.
func (t *table) NotifyMerge(nodes []*memberlist.Node) (err error) {
	for _, n := range nodes {
		m, bad := t.decode(n.Meta)
		if bad == nil && m.ClusterID != ([16]byte{}) && !t.isForeign(m) {
			return nil
		}
		if t.NotifyAlive(n) != nil {
			err = errForeign
		}
	}
	return err
}

var errForeign = errors.New("of another cluster with the same name")

func (t *table) isForeign(m Meta) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return m.ClusterID != t.mu.cluster && m.ClusterID != ([16]byte{}) && t.mu.cluster != ([16]byte{})
}

// NodeMeta implements memberlist.Delegate.
func (t *table) NodeMeta(int) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.meta
}

// The remaining memberlist.Delegate methods are no-ops, because only Meta is gossiped.

func (t *table) NotifyMsg([]byte)                {}
func (t *table) GetBroadcasts(int, int) [][]byte { return nil }
func (t *table) LocalState(bool) []byte          { return nil }
func (t *table) MergeRemoteState([]byte, bool)   {}

// setMeta stores this node's metadata m and its encoding b.
func (t *table) setMeta(m Meta, b []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.meta, t.mu.cluster = b, m.ClusterID
}

// addrOf returns a member's gossip address.
func (t *table) addrOf(nodeID string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.members[nodeID].Addr
}

// list returns the members sorted by node ID.
func (t *table) list() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]Member, 0, len(t.mu.members))
	for _, m := range t.mu.members {
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b Member) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return out
}
