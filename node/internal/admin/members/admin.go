package members

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// The administrator is the reconciliation loop on the control shard's leader. It moves replicas
// toward the recorded placement one step at a time: it creates a replica, adds it as a learner,
// promotes it once it has stayed caught up, removes replicas that are no longer placed, and deletes
// their data. Its only state is timers, so a new leader continues from the replicas that it finds.
// Every step is idempotent.

// Timings of the administrator.
const (
	adminInterval = 200 * time.Millisecond
	HealthyFor    = 5 * time.Second // a learner is promoted after it has kept up this long
	sweepEvery    = 10              // sweep runs once in this many passes; an idle administrator skips the passes in between, and more on a WAN
	stepTimeout   = 3 * time.Second
)

// administrator is the state of adminLoop. No other goroutine accesses it.
type administrator struct {
	caughtUpSince map[replicaKey]time.Time // time at which each learner caught up
	downSince     map[uint64]time.Time     // time at which each member became unreachable
	leaveFailedAt map[uint64]time.Time     // time since which each leaving member fails the requests to drain
	passes        int
	// idle records that the last pass found every replica in place. Most passes are then skipped
	// until members or placements change.
	idle       bool
	members    []control.Member
	placements []control.Placement
	invites    []control.Invite // read together with members, so that a joining node is in one of the two
}

type replicaKey struct {
	shard uint32
	node  uint64
}

// shardView is the state of a shard's replicas, according to its leader.
type shardView struct {
	Leader   uint64   `json:"leader,string"`
	Voters   []uint64 `json:"voters"`
	Learners []uint64 `json:"learners"`
	Well     []uint64 `json:"well"`   // followers that respond and are caught up
	Active   []uint64 `json:"active"` // followers that respond
}

type changeRequest struct {
	Shard uint32               `json:"shard"`
	Kind  raftstore.ChangeKind `json:"kind"`
	Node  uint64               `json:"node,string"`
}

// adminLoop runs the administrator while this node leads the control shard, and resets its state
// otherwise.
func (n *Members) adminLoop() {
	n.Every(adminInterval, func() {
		st, ok := n.Store.ShardStatus(spec.ControlShard)
		if !ok || !st.Ready || st.Leader != n.ID.RaftID {
			n.admin.caughtUpSince, n.admin.downSince, n.admin.idle = nil, nil, false
			n.hosts.Store(nil)
			return
		}
		n.administer()
	})
}

// administer runs one pass, with at most one step per shard.
func (n *Members) administer() {
	var members []control.Member
	var placements []control.Placement
	named := false
	n.Control.View(func(c *control.Control) {
		members, placements, named = c.Members(), c.Placements(), c.Cluster().Name != ""
		n.admin.invites = c.Invites()
	})
	if !named {
		return
	}
	if len(members) == 0 {
		n.beginPlacement()
		return
	}
	if n.admin.caughtUpSince == nil {
		n.admin.caughtUpSince = map[replicaKey]time.Time{}
		n.admin.leaveFailedAt = map[uint64]time.Time{}
	}
	n.admin.passes++
	idleEvery := int(n.Cfg.Timing.Periodic(sweepEvery*adminInterval) / adminInterval)
	if n.admin.idle && n.admin.passes%idleEvery != 0 && reflect.DeepEqual(members, n.admin.members) && reflect.DeepEqual(placements, n.admin.placements) {
		return
	}
	n.admin.members, n.admin.placements = members, placements
	n.startGrowth()
	views := make([]shardView, len(placements))
	settled := true
	for i := range placements {
		v, err := n.ViewShard(uint32(i))
		if err != nil {
			settled = false
			continue
		}
		views[i] = v
		if n.step(uint32(i), &placements[i], &v) {
			settled = false
		} else {
			n.failed.forget(func(k replicaKey) bool { return k.shard == uint32(i) })
		}
	}
	n.noteHosts(members, views)
	n.promoteJoined(members, views)
	n.repairLostNodes(members, views)
	if n.admin.passes%sweepEvery == 0 && settled {
		n.sweep(members, placements, views)
	}
	n.admin.idle = settled && !slices.ContainsFunc(members, moving)
}

// noteHosts counts each member's task shard replicas, plus one if it votes in the control shard. The node
// list shows these counts. They are unknown unless every shard's leader has responded.
func (n *Members) noteHosts(members []control.Member, views []shardView) {
	hosts := map[uint64]int{}
	for i := range views {
		if views[i].Leader == 0 {
			n.hosts.Store(nil)
			return
		}
		for _, m := range members {
			if slices.Contains(views[i].Voters, m.RaftID) || i != spec.ControlShard && slices.Contains(views[i].Learners, m.RaftID) {
				hosts[m.RaftID]++
			}
		}
	}
	n.hosts.Store(&hosts)
}

// beginPlacement registers the founders as the initial members.
func (n *Members) beginPlacement() {
	c := &control.PlacementInit{}
	for _, v := range n.ID.Voters {
		c.Members = append(c.Members, v.RaftID)
	}
	a := n.DoLocal(n.Ctx, spec.ControlShard, []ledger.Command{c})[0]
	if a.Err == nil && a.Outcome.Code != ledger.OK {
		n.Cfg.Logger.Error("cannot initialize replica placement", "layer", "L5", "code", a.Outcome.Code.String(), "detail", a.Outcome.Detail)
	}
}

// ViewShard asks a shard's leader for the state of its replicas.
func (n *Members) ViewShard(shard uint32) (shardView, error) {
	if n.Stalled(shard) { // waiting would delay the repair of the other shards
		return shardView{}, n.NoLeader(shard)
	}
	ctx, cancel := n.WithPeerTimeout(n.Ctx, stepTimeout)
	defer cancel()
	return route.QueryLeader(ctx, n.Router, shard, route.MethodShard, shard, n.shardHere)
}

func (n *Members) shardHere(_ context.Context, shard uint32) (shardView, error) {
	st, ok := n.Store.ShardStatus(shard)
	if !ok || !st.Ready || st.Leader != n.ID.RaftID {
		return shardView{}, problem.ErrNotLeader
	}
	v := shardView{Leader: st.Leader, Voters: st.Voters, Learners: st.Learners}
	for _, f := range st.Followers {
		if f.Active {
			v.Active = append(v.Active, f.RaftID)
		}
		if CaughtUp(&st, f.RaftID) {
			v.Well = append(v.Well, f.RaftID)
		}
	}
	return v, nil
}

func (n *Members) changeHere(ctx context.Context, q changeRequest) (struct{}, error) {
	_, err := n.Store.Change(ctx, q.Shard, raftstore.Change{Kind: q.Kind, RaftID: q.Node})
	var refused *raftstore.ChangeError
	switch {
	case errors.Is(err, raftstore.ErrNoShard):
		return struct{}{}, problem.ErrNotLeader
	case errors.Is(err, raftstore.ErrChangePending):
		return struct{}{}, problem.ChangePending(err)
	case errors.As(err, &refused):
		return struct{}{}, problem.ChangeRefused(err)
	}
	return struct{}{}, err
}

// step makes one change that moves a shard toward its placement. It reports whether the two differed.
func (n *Members) step(shard uint32, p *control.Placement, v *shardView) bool {
	n.admin.trackLearners(shard, v, n.Cfg.Now())
	due := func(id uint64) bool { return n.failed.due(replicaKey{shard, id}, n.Cfg.Now()) }
	if id := n.replacedReplica(v); id != 0 {
		n.changeMember(shard, raftstore.Remove, id)
		return true
	}
	has := func(id uint64) bool { return slices.Contains(v.Voters, id) || slices.Contains(v.Learners, id) }
	waiting, postponed := false, false
	for _, id := range slices.Concat(p.Voters, p.Learners) {
		switch {
		case has(id):
		case !due(id):
			postponed = true
		case id == n.ID.RaftID || n.Peers.Up(id):
			n.addReplica(shard, id)
			return true
		default: // this node is unreachable; continue with the other nodes
			waiting = waiting || slices.Contains(p.Voters, id)
		}
	}
	for _, id := range p.Voters {
		if slices.Contains(v.Voters, id) {
			continue
		}
		waiting = true
		if n.learnerReady(shard, id) && due(id) {
			n.changeMember(shard, raftstore.Promote, id)
			return true
		}
	}
	if waiting {
		return true // remove no replica before its replacement is a voter
	}
	silent := slices.DeleteFunc(slices.Clone(v.Voters), func(id uint64) bool { return id == v.Leader || slices.Contains(v.Active, id) })
	factor, _ := n.Replication()
	for _, id := range slices.Concat(silent, v.Voters) { // removing a working voter first could cost the quorum
		switch {
		case slices.Contains(p.Voters, id):
		case id == v.Leader: // it must transfer leadership first
			n.askToStepDown(shard, id, p.Voters)
			return true
		case len(v.Voters) <= factor && !n.isDown(id) && n.expectsNewMember():
			return true // the placement will soon name a replacement
		default:
			n.removeReplica(shard, id)
			return true
		}
	}
	for _, id := range v.Learners {
		if !slices.Contains(p.Learners, id) && !slices.Contains(p.Voters, id) {
			n.removeReplica(shard, id)
			return true
		}
	}
	return postponed
}

// expectsNewMember reports whether a node is about to become a full member. A new node needs a moment to join and
// to connect, so only one that stays absent for replaceAfter no longer counts.
func (n *Members) expectsNewMember() bool {
	joining := func(m control.Member) bool { return m.State == control.MemberJoining && !n.isDown(m.RaftID) }
	justAdmitted := func(v control.Invite) bool {
		return n.LedgerMillis()-v.SinceMillis < n.PeerTimeout(replaceAfter).Milliseconds()
	}
	return slices.ContainsFunc(n.admin.members, joining) || slices.ContainsFunc(n.admin.invites, justAdmitted)
}

// replacedReplica returns a voter whose raft ID was replaced, or 0. It is removed before its successor is
// added: it never returns, and as a fourth voter it would raise the quorum.
func (n *Members) replacedReplica(v *shardView) uint64 {
	for _, id := range v.Voters {
		if len(v.Voters) > 2 && id != v.Leader && n.IsRemoved(id) {
			return id
		}
	}
	return 0
}

// trackLearners records the time at which each learner caught up.
func (a *administrator) trackLearners(shard uint32, v *shardView, now time.Time) {
	for _, id := range v.Learners {
		k := replicaKey{shard, id}
		switch {
		case !slices.Contains(v.Well, id):
			delete(a.caughtUpSince, k)
		case a.caughtUpSince[k].IsZero():
			a.caughtUpSince[k] = now
		}
	}
}

// learnerReady reports whether a learner has been caught up for HealthyFor.
func (n *Members) learnerReady(shard uint32, id uint64) bool {
	since := n.admin.caughtUpSince[replicaKey{shard, id}]
	return !since.IsZero() && n.Cfg.Now().Sub(since) >= n.Cfg.HealthyFor
}

func (n *Members) addReplica(shard uint32, id uint64) {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, stepTimeout)
	defer cancel()
	if _, err := onNode(ctx, n, id, route.MethodCreate, shard, n.createHere); err != nil {
		n.noteFailure(shard, raftstore.AddLearner, id, err)
		n.Cfg.Logger.Debug("cannot create a replica", "layer", "L5", "shard", shard, "node", n.NodeName(id), "error", err)
		return
	}
	n.changeMember(shard, raftstore.AddLearner, id)
}

func (n *Members) changeMember(shard uint32, kind raftstore.ChangeKind, id uint64) {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, stepTimeout)
	defer cancel()
	_, err := route.OnLeader(ctx, n.Router, shard, route.MethodChange, changeRequest{shard, kind, id}, n.changeHere)
	if err != nil {
		if n.noteFailure(shard, kind, id, err) {
			n.Cfg.Logger.Warn("shard membership change failed; will retry", "layer", "L5", "shard", shard, "change", kind.String(), "node", n.NodeName(id), "error", err)
		}
		return
	}
	n.failed.forget(func(k replicaKey) bool { return k == replicaKey{shard, id} })
	n.Cfg.Logger.Info("shard membership changed", "layer", "L5", "shard", shard, "change", kind.String(), "node", n.NodeName(id))
	delete(n.admin.caughtUpSince, replicaKey{shard, id})
}

// onNode runs an operation on node id, locally if that is this node.
func onNode[Q, R any](ctx context.Context, n *Members, id uint64, m route.Method, q Q, local func(context.Context, Q) (R, error)) (R, error) {
	if id == n.ID.RaftID {
		return local(ctx, q)
	}
	return route.CallPeer[Q, R](ctx, n.Router, id, m, q)
}

func (n *Members) founders() []uint64 {
	ids := make([]uint64, len(n.ID.Voters))
	for i, v := range n.ID.Voters {
		ids[i] = v.RaftID
	}
	return ids
}

// lockReplicas serializes the creation and deletion of replicas. A deletion holds the lock while it waits for the
// control shard's leader, so other callers must be able to give up.
func (n *Members) lockReplicas(ctx context.Context) error {
	select {
	case n.changing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return problem.NoLeader(spec.ControlShard)
	}
}

func (n *Members) unlockReplicas() { <-n.changing }

func (n *Members) createHere(ctx context.Context, shard uint32) (struct{}, error) {
	var g control.Growth
	n.Registry(func(c *control.Control) { g = c.Growth() })
	if shard >= n.FoundingShards && shard > g.Planned().TaskShards() {
		return struct{}{}, problem.NotThereYet.Errorf("this node does not know of shard %d yet", shard)
	}
	if err := n.lockReplicas(ctx); err != nil {
		return struct{}{}, err
	}
	defer n.unlockReplicas()
	if int(shard) < len(g.Founders) && g.Founders[shard] != nil {
		return struct{}{}, n.Store.CreateAdded(shard, g.Founders[shard])
	}
	return struct{}{}, n.Store.Create(shard, n.founders())
}

// DropHere deletes a local replica that was removed from its raft group. The request may arrive
// late, after the shard was placed here again, so DropHere re-reads the placement and keeps a
// replica that belongs here. A placement is always recorded before its replica is created. DropHere
// therefore either sees the placement or finishes before the new replica exists.
func (n *Members) DropHere(ctx context.Context, shard uint32) (struct{}, error) {
	if err := n.lockReplicas(ctx); err != nil {
		return struct{}{}, err
	}
	defer n.unlockReplicas()
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return struct{}{}, err
	}
	if p, ok := n.Placement(shard); !ok || slices.Contains(p.Voters, n.ID.RaftID) || slices.Contains(p.Learners, n.ID.RaftID) {
		return struct{}{}, problem.PlacedHere(shard)
	}
	err := n.Store.Drop(shard, true)
	if err == nil && shard != spec.ControlShard {
		n.Replicas.Drop(shard)
		if err := n.audit.MerkleLogs.Forget(shard); err != nil {
			n.Cfg.Logger.Warn("cannot delete the audit hashes of a removed replica", "layer", "L7", "shard", shard, "error", err)
		}
		n.Cfg.Logger.Info("replica deleted: the shard moved to another node", "layer", "L5", "shard", shard)
	}
	return struct{}{}, err
}

func (n *Members) hostsHere(context.Context, struct{}) ([]uint32, error) {
	return n.Store.Shards(), nil
}

// promoteJoined promotes joining and returning nodes to full members once they have caught up with
// the control shard.
func (n *Members) promoteJoined(members []control.Member, views []shardView) {
	for _, m := range members {
		if (m.State == control.MemberJoining || m.State == control.MemberAway) && slices.Contains(views[spec.ControlShard].Learners, m.RaftID) && n.learnerReady(spec.ControlShard, m.RaftID) {
			n.promote(m)
		}
	}
}

// promote makes m a full member, unless its state has changed since the start of the pass. The ledger would take the
// command for the cancellation of a removal.
func (n *Members) promote(m control.Member) {
	if n.lockMembership(n.Ctx) != nil {
		return
	}
	defer n.unlockMembership()
	if n.AwaitControl(n.Ctx) != nil { // another node may have led the shard during this pass
		return
	}
	var current control.Member
	n.Control.View(func(c *control.Control) { current, _ = c.Member(m.RaftID) })
	if current.State != m.State {
		return
	}
	a := n.DoLocal(n.Ctx, spec.ControlShard, []ledger.Command{&control.NodeState{RaftID: m.RaftID, State: control.MemberActive, By: "administrator"}})[0]
	n.Cfg.Logger.Info("node is now a full member", "layer", "L5", "node", m.NodeID, "code", a.Outcome.Code.String())
}

// sweep deletes replicas that belong to no raft group, and retires nodes that are being removed and
// have no replicas left. It runs only when every shard matches its placement.
func (n *Members) sweep(members []control.Member, placements []control.Placement, views []shardView) {
	for _, m := range members {
		left := 0
		for i := range views {
			if slices.Contains(views[i].Voters, m.RaftID) || slices.Contains(views[i].Learners, m.RaftID) ||
				slices.Contains(placements[i].Voters, m.RaftID) || slices.Contains(placements[i].Learners, m.RaftID) {
				left++
			}
		}
		if m.State == control.MemberRemoving && left == 0 {
			n.retire(m)
			continue
		}
		if m.RaftID != n.ID.RaftID && !n.Peers.Up(m.RaftID) {
			continue
		}
		ctx, cancel := n.WithPeerTimeout(n.Ctx, stepTimeout)
		hosts, err := onNode(ctx, n, m.RaftID, route.MethodHosts, struct{}{}, n.hostsHere)
		for _, shard := range hosts {
			if err != nil || int(shard) >= len(views) || slices.Contains(views[shard].Voters, m.RaftID) ||
				slices.Contains(views[shard].Learners, m.RaftID) || shard == spec.ControlShard {
				continue
			}
			if _, err := onNode(ctx, n, m.RaftID, route.MethodDrop, shard, n.DropHere); err != nil {
				n.Cfg.Logger.Warn("cannot delete a replica", "layer", "L5", "shard", shard, "node", m.NodeID, "error", err)
			}
		}
		cancel()
	}
}

// retire completes a node's removal, unless the removal was cancelled. If the node is up, retire asks it to
// stop, but does not wait until it has stopped.
func (n *Members) retire(m control.Member) {
	if m.RaftID == n.ID.RaftID {
		return // a later leader of the control shard retires this node
	}
	if !n.clientsDrained(m.RaftID) { // it may have restarted since its drain
		return
	}
	a := n.DoLocal(n.Ctx, spec.ControlShard, []ledger.Command{&control.NodeRetire{RaftID: m.RaftID}})[0]
	if a.Err != nil || a.Outcome.Code != ledger.OK {
		n.Cfg.Logger.Warn("node not removed yet", "layer", "L5", "node", m.NodeID, "code", a.Outcome.Code.String(), "error", a.Err)
		return
	}
	n.Cfg.Logger.Info("node permanently removed", "layer", "L5", "node", m.NodeID)
	ctx, cancel := n.WithPeerTimeout(n.Ctx, time.Second)
	defer cancel()
	if n.Peers.Up(m.RaftID) {
		if _, err := route.CallPeer[struct{}, struct{}](ctx, n.Router, m.RaftID, route.MethodRetired, struct{}{}); err != nil {
			n.Cfg.Logger.Debug("cannot notify a removed node", "layer", "L5", "node", m.NodeID, "error", err)
		}
	}
}

// retiredHere stops this node, because the cluster has removed it.
func (n *Members) retiredHere(context.Context, struct{}) (struct{}, error) {
	n.Fatal(ErrRetired)
	return struct{}{}, nil
}

// ErrRetired is the fatal error of a node that was removed from the cluster.
var ErrRetired = errors.New("this node was removed from the cluster and cannot rejoin: start it with an empty data directory, after `quorate node add` with a different ID or with --reuse-id")
