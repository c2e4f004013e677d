package keyring

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Keyring keeps this node's keys in sync with the cluster's key rotations.
type Keyring struct {
	*route.Router
	Ring *Ring // nil if the cluster has no key

	lastError string // last logged error; used only by the follow loop
}

// followEvery is the polling interval for the rotation stage.
const followEvery = 500 * time.Millisecond

// New returns the Keyring of r's node and registers its RPC handlers.
func New(r *route.Router, ring *Ring) *Keyring {
	n := &Keyring{Router: r, Ring: ring}
	route.Handle(n.Router, route.MethodClusterKey, n.keyHere)
	route.Handle(n.Router, route.MethodKeyring, n.authoritiesHere)
	return n
}

// Run starts the loop that follows key rotations.
func (n *Keyring) Run() {
	if n.Ring != nil {
		n.Loop(func() {
			n.follow()
			n.Every(followEvery, n.follow)
		})
	}
}

type keyRequest struct {
	Authority string `json:"authority"`
}

type keyResponse struct {
	Key string `json:"key,omitempty"`
}

type none struct{}

// authorities lists the fingerprints of the CAs that a node trusts. The first CA signs the node's certificates.
type authorities struct {
	List []string `json:"list"`
}

// keyHere returns a cluster key to another member. The TLS connection has already proved that the
// member holds an accepted key.
func (n *Keyring) keyHere(_ context.Context, q keyRequest) (keyResponse, error) {
	if n.Ring != nil {
		r := n.Ring.Now()
		if k, ok := r.Find(q.Authority); ok {
			return keyResponse{k.Text()}, nil
		}
	}
	return keyResponse{}, nil
}

func (n *Keyring) authoritiesHere(context.Context, none) (a authorities, err error) {
	if n.Ring != nil {
		for _, k := range n.Ring.Now().Keys {
			a.List = append(a.List, k.Authority())
		}
	}
	return a, nil
}

// rekeys returns the cluster's key rotations. A cluster restored with a different key has the
// original cluster's rotations in its ledger; rekeys returns nil in that case.
func (n *Keyring) rekeys() (list []control.Rekey) {
	n.Registry(func(c *control.Control) { list = c.Rekeys() })
	if !involvesRing(n.Ring.Now(), list) {
		return nil
	}
	return list
}

// finishRestoredRotation finishes a key rotation that was in progress when the restored backup was taken. The
// unfinished rotation would otherwise block new ones.
func (n *Keyring) finishRestoredRotation() {
	var last control.Rekey
	n.Registry(func(c *control.Control) {
		if list := c.Rekeys(); len(list) > 0 {
			last = list[len(list)-1]
		}
	})
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader == n.ID.RaftID && last.Stage == control.RekeyUse {
		n.Propose(spec.ControlShard, []ledger.Command{&control.RekeyStep{To: last.To, Stage: control.RekeyDone}})
	}
}

// involvesRing reports whether any rotation in list involves a key in r.
func involvesRing(r pki.Ring, list []control.Rekey) bool {
	return slices.ContainsFunc(r.Keys, func(k pki.Key) bool {
		a := k.Authority()
		return slices.ContainsFunc(list, func(x control.Rekey) bool { return x.From == a || x.To == a })
	})
}

// follow brings this node to the current stage of the latest rotation. On the control shard leader,
// it also advances the stage once all members are ready.
func (n *Keyring) follow() {
	list := n.rekeys()
	if len(list) == 0 {
		n.finishRestoredRotation()
		return
	}
	if err := n.keepUp(list); err != nil {
		if text := err.Error(); text != n.lastError {
			n.lastError = text
			n.Cfg.Logger.Warn("this node has not caught up with the cluster key rotation yet", "layer", "L2", "error", err)
		}
		return
	}
	n.lastError = ""
	last := &list[len(list)-1]
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID || last.Stage == control.RekeyDone {
		return
	}
	if len(n.laggingMembers(n.Ctx, last)) == 0 {
		n.Propose(spec.ControlShard, []ledger.Command{&control.RekeyStep{To: last.To, Stage: last.Stage + 1}})
	}
}

func (n *Keyring) keepUp(list []control.Rekey) error {
	var links [][]byte
	for i := len(list) - 1; i >= 0; i-- {
		links = append(links, list[i].Cross, list[i].Old) // a link is served only once its key signs
	}
	if err := n.Ring.link(links); err != nil {
		return err
	}
	last := &list[len(list)-1]
	r := n.Ring.Now()
	next, ok := r.Find(last.To)
	if !ok {
		var err error
		if next, err = n.fetch(last.To); err != nil {
			return err
		}
	}
	return n.Ring.change(func(r pki.Ring) pki.Ring { return ringAtStage(r, next, list) })
}

// ringAtStage returns the key ring for the current stage of the rotation to the key next. It keeps keys that
// the control shard does not know, because this node may be about to start a rotation to such a key.
func ringAtStage(r pki.Ring, next pki.Key, list []control.Rekey) pki.Ring {
	last := &list[len(list)-1]
	r = r.With(next, last.Stage > control.RekeySpread)
	if last.Stage < control.RekeyDone {
		return r
	}
	out := pki.Ring{Seal: r.Seal}
	for _, k := range r.Keys {
		if a := k.Authority(); !slices.ContainsFunc(list, func(x control.Rekey) bool { return x.From == a }) {
			out.Keys = append(out.Keys, k)
		}
	}
	return out
}

// fetch requests the key with the given CA fingerprint from the other members.
func (n *Keyring) fetch(authority string) (pki.Key, error) {
	for _, x := range n.Others() {
		a, err := route.CallPeer[keyRequest, keyResponse](n.Ctx, n.Router, x.RaftID, route.MethodClusterKey, keyRequest{authority})
		if err != nil || a.Key == "" {
			continue
		}
		if k, err := pki.ReadKey([]byte(a.Key)); err == nil && k.Authority() == authority {
			return k, nil
		}
	}
	return pki.Key{}, problem.NoNewKey(authority)
}

// laggingMembers returns the members that are not ready for the next stage.
func (n *Keyring) laggingMembers(ctx context.Context, now *control.Rekey) (nodes []string) {
	ready := func(a authorities) bool {
		for i, has := range a.List {
			if has == now.To && (i == 0 || now.Stage == control.RekeySpread) {
				return true
			}
		}
		return false
	}
	if own, _ := n.authoritiesHere(ctx, none{}); !ready(own) {
		nodes = append(nodes, n.ID.NodeID)
	}
	for _, x := range n.Others() {
		if a, err := route.CallPeer[none, authorities](ctx, n.Router, x.RaftID, route.MethodKeyring, none{}); err != nil || !ready(a) {
			nodes = append(nodes, x.NodeID)
		}
	}
	return nodes
}

// Rotate starts a rotation to the given key, unless that rotation has already started.
func (n *Keyring) Rotate(ctx context.Context, key []byte) (api.KeyRotation, error) {
	if n.Ring == nil {
		return api.KeyRotation{}, problem.NoClusterKey()
	}
	if err := n.Upgraded(ctx, "a new cluster key"); err != nil {
		return api.KeyRotation{}, err
	}
	next, err := pki.ReadKey(key)
	if err != nil {
		return api.KeyRotation{}, problem.InvalidClusterKey(err.Error())
	}
	now, err := n.Rotation(ctx)
	if err != nil || now.Authority == next.Authority() && now.Before != "" && now.Stage != api.KeySpread {
		return now, err
	}
	var list []control.Rekey
	n.Registry(func(c *control.Control) { list = c.Rekeys() })
	r := n.Ring.Now()
	if r.Keys[0].Equal(next) || slices.ContainsFunc(list, func(x control.Rekey) bool { return x.From == next.Authority() }) {
		return api.KeyRotation{}, problem.InvalidClusterKey("the cluster has already used " + next.Authority())
	}
	old, cross, err := pki.Link(r.Keys[0], next)
	if err != nil {
		return api.KeyRotation{}, problem.Internal(err)
	}
	if err := n.Ring.change(func(r pki.Ring) pki.Ring { return r.With(next, r.Keys[0].Equal(next)) }); err != nil { // store the key before peers request it
		return api.KeyRotation{}, problem.Internal(err)
	}
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{&control.RekeyBegin{From: r.Authority(), To: next.Authority(), Old: old, Cross: cross, By: api.CallerOf(ctx).Name}})[0]
	if a.Err != nil {
		return api.KeyRotation{}, problem.From(a.Err) // the rotation may have started, in which case it continues
	}
	if a.Outcome.Code != ledger.OK {
		err := n.Ring.change(func(r pki.Ring) pki.Ring {
			out := pki.Ring{Seal: r.Seal}
			for _, k := range r.Keys {
				if !k.Equal(next) {
					out.Keys = append(out.Keys, k)
				}
			}
			return out
		})
		if err != nil {
			return api.KeyRotation{}, problem.Internal(err)
		}
		return api.KeyRotation{}, problem.RefusedKey(a.Outcome)
	}
	return n.Rotation(ctx)
}

// Rotation returns the status of the latest key rotation.
func (n *Keyring) Rotation(ctx context.Context) (api.KeyRotation, error) {
	if n.Ring == nil {
		return api.KeyRotation{}, problem.NoClusterKey()
	}
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return api.KeyRotation{}, problem.From(err)
	}
	list := n.rekeys()
	r := n.Ring.Now()
	if len(list) == 0 {
		return api.KeyRotation{Authority: r.Authority(), Stage: api.KeyDone}, nil
	}
	last := &list[len(list)-1]
	out := api.KeyRotation{Authority: last.To, Before: last.From, Stage: []string{"", api.KeySpread, api.KeyUse, api.KeyDone}[last.Stage]}
	if last.Stage != control.RekeyDone {
		out.WaitsFor = n.laggingMembers(ctx, last)
	}
	return out, nil
}

// Check adds a health warning if a key rotation is waiting for nodes.
func (n *Keyring) Check(ctx context.Context, add route.AddCheck) {
	if n.Ring == nil {
		return
	}
	list := n.rekeys()
	if len(list) == 0 || list[len(list)-1].Stage == control.RekeyDone {
		return
	}
	if behind := n.laggingMembers(ctx, &list[len(list)-1]); len(behind) > 0 {
		add(route.LayerCommunication, "cluster key", route.CheckWarn, "start or remove these nodes; the old key stays valid until then", "the cluster key rotation is waiting for %v", behind)
	}
}
