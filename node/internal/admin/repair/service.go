package repair

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

const (
	mirrorInterval       = 10 * time.Second
	transferInterval     = 10 * time.Second // two damaged nodes must not pass a leadership back and forth without pause
	resourceSaveInterval = 10 * time.Minute // each run of a schedule changes a resource, and checkpoints wear the device
	// keepSetAside is how long damaged data outlasts its repair. Erasures and key rotations do not reach it.
	keepSetAside = time.Minute
	minFreeBytes = 16 << 20 // applies if the disk reserve is smaller
)

// Service finds and repairs damage on a running member.
type Service struct {
	*State
	r       *route.Router
	audit   *audit.Audit
	members *members.Members
	waiting atomic.Value // string: why the swap has not happened

	unsaved, unsavedResources atomic.Bool // see saveSettings

	// The loop that calls step owns these fields.
	hasAside       bool
	asideBytes     int64
	savedResources time.Time
	savedFormats   map[uint32]uint8 // by shard
	asideNeeded    time.Time        // when the node last lacked intact replicas
	mirrored       time.Time
	transferred    time.Time
	keys           func() string
	mirroredKeys   string
}

// New returns the service. The function keys returns a text that changes with the node's cluster keys.
func New(r *route.Router, state *State, a *audit.Audit, m *members.Members, keys func() string) *Service {
	s := &Service{State: state, r: r, audit: a, members: m, keys: keys, savedFormats: map[uint32]uint8{}}
	if state != nil && state.SelfRescue { // a sandbox has no state
		a.JournalLost = state.Found
		for _, table := range settingsTables {
			r.Control.Watch(table, func() { s.unsaved.Store(true) })
		}
		r.Control.Watch(control.TableResources, func() { s.unsavedResources.Store(true) })
	}
	route.Handle(r, route.MethodDamage, func(context.Context, struct{}) (report, error) { return s.report(), nil })
	return s
}

// Run starts the repairs and the scrub.
func (s *Service) Run() {
	s.r.Counters.Registry.MustRegister(s.Metrics()...)
	if lost := s.r.Store.Salvaged(); lost != nil {
		s.RepairedInPlace(lost.Error())
	}
	for _, path := range s.r.Store.RestoredFiles() {
		s.RepairedInPlace(path + " was damaged")
	}
	s.asideBytes = s.size(raftstore.SetAsideDir)
	s.hasAside, _ = s.fs.Exists(s.asideDir()) // after an error, the next start looks again
	s.asideNeeded = time.Now()
	s.mirror()
	s.r.Loop(func() { s.r.Every(time.Second, s.step) })
	s.r.Loop(s.scrubLoop)
}

func (s *Service) step() {
	s.members.SetDamaged(s.Damaged())
	self := s.rememberPeers()
	s.mirror()
	s.expireSetAside()
	s.saveSettings()
	switch p := s.Pending(); {
	case p.New == s.r.ID.RaftID && s.members.HoldsReplicas():
		s.finish(p)
	case p.Old == s.r.ID.RaftID && len(s.r.Others()) > 0:
		err := s.requestSwap(p, self)
		if err == nil {
			s.r.Fatal(ErrRestart)
		} else if s.waiting.Swap(err.Error()) != err.Error() {
			s.log.Warn("the repair of this node waits", "layer", "L5", "error", err)
		}
	case p.Old == s.r.ID.RaftID && !p.OnlyPayloads:
		if s.PermitRescue() == nil && s.Permit() == nil {
			s.r.Fatal(ErrRescue)
		}
	}
}

// settingsTables decide who may do what, and change rarely.
var settingsTables = []control.Table{control.TableFormat, control.TableTokens, control.TableCredentials, control.TableBudgets, control.TableOutlets,
	control.TableManagers, control.TableDocuments, control.TableAutonomies, control.TableDemands, control.TablePacks, control.TableBindings}

// saveSettings writes the state checkpoints that a rescue needs. On a quiet node, only the log would have a new token,
// a revocation or a shard's format.
func (s *Service) saveSettings() {
	if !s.SelfRescue || len(s.r.Others()) > 0 {
		return
	}
	if time.Since(s.savedResources) >= resourceSaveInterval && s.unsavedResources.Swap(false) {
		s.savedResources = time.Now()
		s.unsaved.Store(true)
	}
	for _, shard := range s.r.Store.Shards() {
		format := s.r.FormatOf(shard)
		changed := shard == ledger.ControlShard && s.unsaved.Swap(false)
		if changed || format != s.savedFormats[shard] {
			status, _ := s.r.Store.ShardStatus(shard)
			_ = s.r.Store.CheckpointAt(s.r.Ctx, shard, status.Commit) // it fails only if the node stops
			s.savedFormats[shard] = format
		}
	}
}

func (s *Service) requestSwap(p Pending, self ledger.Node) error {
	if p.Swapped {
		return nil
	}
	// A damaged leader fails reads, and cannot send a snapshot to a node whose repair comes first.
	if time.Since(s.transferred) >= transferInterval {
		s.members.TransferLeaderships(s.r.Ctx)
		s.transferred = time.Now()
	}
	if err := s.Permit(); err != nil {
		return err
	}
	ctx, cancel := s.r.WithPeerTimeout(s.r.Ctx, members.JoinTimeout)
	defer cancel()
	j := api.JoinRequest{ClusterID: s.r.ID.ClusterID.String(), RaftID: fmt.Sprintf("%016x", p.New), NodeID: s.r.ID.NodeID,
		PeerAddr: self.PeerAddr, APIAddr: self.APIAddr, GossipAddr: self.GossipAddr, Version: self.Version}
	if _, err := s.members.Replace(ctx, j, members.Damaged{RaftID: p.Old, Running: true}); err != nil {
		return err
	}
	return s.Swapped()
}

// rememberPeers saves the other members' addresses, which a node cannot read from a damaged store. It returns this
// node's registration.
func (s *Service) rememberPeers() (self ledger.Node) {
	peers := []string{}
	s.r.Registry(func(c *control.Control) {
		for _, x := range c.Nodes() {
			if x.RaftID == s.r.ID.RaftID {
				self = x
			} else if x.GossipAddr != "" {
				peers = append(peers, x.GossipAddr)
			}
		}
	})
	if self.RaftID == 0 || len(peers) < len(s.r.Others()) {
		return self // the replica is behind
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peers == nil || !slices.Equal(s.peers, peers) {
		s.peers = peers
		_ = s.saveLocked(peersFile, peers) // the join addresses remain
	}
	return self
}

func (s *Service) mirror() {
	keys := s.keys()
	if keys == s.mirroredKeys && time.Since(s.mirrored) < mirrorInterval {
		return
	}
	s.mirrored, s.mirroredKeys = time.Now(), keys
	restored, err := Mirror(s.fs, s.dir)
	if err != nil {
		s.log.Warn("cannot update the spare copies of the identity and the keys", "layer", "L5", "error", err)
	}
	for _, name := range restored {
		s.RepairedInPlace(name + " was damaged or missing")
	}
}

// expireSetAside deletes the damaged data once the node has its new replicas. Until then it may be a shard's only
// intact copy, and yields only to a full file system. The disk budget does not count it. After a rescue, it
// stays for a Window unless space is short.
func (s *Service) expireSetAside() {
	if !s.hasAside {
		return
	}
	if s.Pending().New != 0 || !s.members.HoldsReplicas() {
		s.asideNeeded = time.Now()
	}
	keep := time.Since(s.asideNeeded) < keepSetAside
	if slices.ContainsFunc(s.recent(), func(e event) bool { return e.Report != "" }) {
		keep = hasRoom(s.r.Store.Space(), s.asideBytes)
	}
	if keep && !fileSystemFull(s.r.Store.DiskHealth()) {
		return
	}
	err := s.deleteSetAside()
	s.log.Info("deleting the data that a repair set aside", "layer", "L5", "error", err)
	s.hasAside, s.asideNeeded = err != nil, time.Now()
}

func fileSystemFull(h raftstore.DiskHealth) bool {
	return h.FreeBytes >= 0 && h.FreeBytes < max(h.ReserveBytes, minFreeBytes)
}

// hasRoom reports whether damaged data of the given size fits the disk budget and causes no pruning.
func hasRoom(space raftstore.Space, bytes int64) bool {
	return space.Level == raftstore.SpaceAmple && bytes <= space.RoomBytes
}
