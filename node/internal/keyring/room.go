package keyring

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/internal/secure"
	"github.com/quorate/quorate/node/internal/spec"
)

// Keyring has this node's secrets follow the cluster's.
type Keyring struct {
	*route.Router
	Ring *Ring // nil: the cluster has no key

	told string // why this node does not follow; of the loop's own
}

// followEvery is how often the control shard is asked how far a new key is.
const followEvery = 500 * time.Millisecond

// New has r's node keep to the cluster's key.
func New(r *route.Router, ring *Ring) *Keyring {
	n := &Keyring{Router: r, Ring: ring}
	route.Handle(n.Router, route.MethodClusterKey, n.keyHere)
	route.Handle(n.Router, route.MethodKeyring, n.authoritiesHere)
	return n
}

// Run begins to follow.
func (n *Keyring) Run() {
	if n.Ring != nil {
		n.Loop(func() { n.Every(followEvery, n.follow) })
	}
}

type keyQuestion struct {
	Authority string `json:"authority"`
}

type keyAnswer struct {
	Key string `json:"key,omitempty"`
}

type none struct{}

// authorities are those that a node takes; the first signs.
type authorities struct {
	List []string `json:"list"`
}

// keyHere gives another member a key. The connection between them is by TLS: who has
// none of the keys that count has no connection.
func (n *Keyring) keyHere(_ context.Context, q keyQuestion) (keyAnswer, error) {
	if n.Ring != nil {
		r := n.Ring.Now()
		if k, ok := r.Find(q.Authority); ok {
			return keyAnswer{k.Text()}, nil
		}
	}
	return keyAnswer{}, nil
}

func (n *Keyring) authoritiesHere(context.Context, none) (a authorities, err error) {
	if n.Ring != nil {
		for _, k := range n.Ring.Now().Keys {
			a.List = append(a.List, k.Authority())
		}
	}
	return a, nil
}

// rekeys are the cluster's keys so far. A cluster that was restored, and started with another
// key, has those of the cluster before in its ledger: they say nothing about its own.
func (n *Keyring) rekeys() (list []ledger.Rekey) {
	n.Registry(func(c *ledger.Control) { list = c.Rekeys() })
	if !ours(n.Ring.Now(), list) {
		return nil
	}
	return list
}

// bury ends a change of keys that the cluster before was in the middle of when it was backed
// up: no new key could begin otherwise.
func (n *Keyring) bury() {
	var last ledger.Rekey
	n.Registry(func(c *ledger.Control) {
		if list := c.Rekeys(); len(list) > 0 {
			last = list[len(list)-1]
		}
	})
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader == n.ID.RaftID && last.Stage == ledger.RekeyUse {
		n.Propose(spec.ControlShard, []ledger.Command{&ledger.RekeyStep{To: last.To, Stage: ledger.RekeyDone}})
	}
}

// ours says that some change of keys is about one that the ring has.
func ours(r secure.Ring, list []ledger.Rekey) bool {
	return slices.ContainsFunc(r.Keys, func(k secure.Key) bool {
		a := k.Authority()
		return slices.ContainsFunc(list, func(x ledger.Rekey) bool { return x.From == a || x.To == a })
	})
}

// follow brings this node to the stage of the newest key, and the cluster to the next one
// if this node leads the control shard.
func (n *Keyring) follow() {
	list := n.rekeys()
	if len(list) == 0 {
		n.bury()
		return
	}
	if err := n.keepUp(list); err != nil {
		if text := err.Error(); text != n.told {
			n.told = text
			n.Cfg.Logger.Warn("this node does not follow the change of the cluster's key yet", "layer", "L2", "error", err)
		}
		return
	}
	n.told = ""
	last := &list[len(list)-1]
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID || last.Stage == ledger.RekeyDone {
		return
	}
	if len(n.behind(n.Ctx, last)) == 0 {
		n.Propose(spec.ControlShard, []ledger.Command{&ledger.RekeyStep{To: last.To, Stage: last.Stage + 1}})
	}
}

func (n *Keyring) keepUp(list []ledger.Rekey) error {
	var links [][]byte
	for i := len(list) - 1; i >= 0; i-- {
		if list[i].Stage > ledger.RekeySpread {
			links = append(links, list[i].Cross, list[i].Old)
		}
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
	return n.Ring.change(func(r secure.Ring) secure.Ring { return following(r, next, list) })
}

// following is the ring at the stage of the newest key, next. A key that the control
// shard does not know stays: this node may be about to begin it.
func following(r secure.Ring, next secure.Key, list []ledger.Rekey) secure.Ring {
	last := &list[len(list)-1]
	r = r.With(next, last.Stage > ledger.RekeySpread)
	if last.Stage < ledger.RekeyDone {
		return r
	}
	out := secure.Ring{Seal: r.Seal}
	for _, k := range r.Keys {
		if a := k.Authority(); !slices.ContainsFunc(list, func(x ledger.Rekey) bool { return x.From == a }) {
			out.Keys = append(out.Keys, k)
		}
	}
	return out
}

// fetch asks the other members for a key.
func (n *Keyring) fetch(authority string) (secure.Key, error) {
	for _, x := range n.Others() {
		a, err := route.CallPeer[keyQuestion, keyAnswer](n.Ctx, n.Router, x.RaftID, route.MethodClusterKey, keyQuestion{authority})
		if err != nil || a.Key == "" {
			continue
		}
		if k, err := secure.ReadKey([]byte(a.Key)); err == nil && k.Authority() == authority {
			return k, nil
		}
	}
	return secure.Key{}, problem.NoNewKey(authority)
}

// behind are the members that are not ready for the stage after the present one.
func (n *Keyring) behind(ctx context.Context, now *ledger.Rekey) (nodes []string) {
	ready := func(a authorities) bool {
		for i, has := range a.List {
			if has == now.To && (i == 0 || now.Stage == ledger.RekeySpread) {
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
	next, err := secure.ReadKey(key)
	if err != nil {
		return api.KeyRotation{}, problem.InvalidClusterKey(err.Error())
	}
	now, err := n.Rotation(ctx)
	if err != nil || now.Authority == next.Authority() && now.Before != "" && now.Stage != api.KeySpread {
		return now, err
	}
	var list []ledger.Rekey
	n.Registry(func(c *ledger.Control) { list = c.Rekeys() })
	r := n.Ring.Now()
	if r.Keys[0].Equal(next) || slices.ContainsFunc(list, func(x ledger.Rekey) bool { return x.From == next.Authority() }) {
		return api.KeyRotation{}, problem.InvalidClusterKey("the cluster has already used " + next.Authority())
	}
	old, cross, err := secure.Link(r.Keys[0], next)
	if err != nil {
		return api.KeyRotation{}, problem.Internal(err)
	}
	if err := n.Ring.change(func(r secure.Ring) secure.Ring { return r.With(next, r.Keys[0].Equal(next)) }); err != nil { // before anybody asks for it
		return api.KeyRotation{}, problem.Internal(err)
	}
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{&ledger.RekeyBegin{From: r.Authority(), To: next.Authority(), Old: old, Cross: cross, By: api.CallerOf(ctx).Name}})[0]
	if a.Err != nil {
		return api.KeyRotation{}, problem.From(a.Err) // it may have begun, and goes on then
	}
	if a.Outcome.Code != ledger.OK {
		err := n.Ring.change(func(r secure.Ring) secure.Ring {
			out := secure.Ring{Seal: r.Seal}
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

// Rotation says how far the newest key is.
func (n *Keyring) Rotation(ctx context.Context) (api.KeyRotation, error) {
	if n.Ring == nil {
		return api.KeyRotation{}, problem.NoClusterKey()
	}
	if err := n.CaughtUp(ctx, spec.ControlShard); err != nil {
		return api.KeyRotation{}, problem.From(err)
	}
	list := n.rekeys()
	r := n.Ring.Now()
	if len(list) == 0 {
		return api.KeyRotation{Authority: r.Authority(), Stage: api.KeyDone}, nil
	}
	last := &list[len(list)-1]
	out := api.KeyRotation{Authority: last.To, Before: last.From, Stage: []string{"", api.KeySpread, api.KeyUse, api.KeyDone}[last.Stage]}
	if last.Stage != ledger.RekeyDone {
		out.WaitsFor = n.behind(ctx, last)
	}
	return out, nil
}

// Check adds the doctor's line about a key that is on its way.
func (n *Keyring) Check(ctx context.Context, add route.AddCheck) {
	if n.Ring == nil {
		return
	}
	list := n.rekeys()
	if len(list) == 0 || list[len(list)-1].Stage == ledger.RekeyDone {
		return
	}
	if behind := n.behind(ctx, &list[len(list)-1]); len(behind) > 0 {
		add(2, "cluster key", "warn", "start these nodes, or remove them: the old key is good until they have answered", "a new cluster key waits for %v", behind)
	}
}
