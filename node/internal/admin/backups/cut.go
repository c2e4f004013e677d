package backups

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/transfer"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// A cut is the state of all shards at one instant; raftstore/pin.go explains why. Any member coordinates one, in three
// rounds with the shards' leaders: prepare, stop and resume. Invariants:
//
//   - No shard stops before all leaders have shown that they support cuts and have a quorum.
//   - No shard is told to resume before all have stopped. A cut exists only if every resume succeeds.
//   - The coordinator keeps nothing. A cut's ID names the nodes that have its shards, so any member can serve it.
//   - Stops and pins expire on the node that has them.

const (
	maxStop       = 700 * time.Millisecond // with a tick and a commit, a command waits less than a second
	stopTrips     = 2                      // a stop may last this many round trips, if that is longer
	cutRetryPause = time.Second            // lets the delayed commands finish
	shortStops    = 5                      // after this many missed cuts, each try doubles the stop
	maxMissedCuts = shortStops + 2         // then the backup fails
)

var (
	_ = ops.Declare(Ops, "create_backup_cut", "POST /v1/backups/cuts", "Pin all shards at one instant, for `quorate backup`. The cut expires after two minutes without a renewal.",
		ops.Operate, ops.ClusterWide, ops.NoInput((*Service).CreateBackupCut))
	_ = ops.Declare(Ops, "renew_backup_cut", "POST /v1/backups/cuts/{id}/renew", "Keep the reachable shards of a cut for two more minutes.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Service).RenewBackupCut))
	_ = ops.Declare(Ops, "delete_backup_cut", "DELETE /v1/backups/cuts/{id}", "Free the files that a cut pins.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Service).DeleteBackupCut))
)

// Reasons why a working cluster makes no cut.
var (
	errOldRelease = errors.New("a shard's leader runs an earlier release")
	errTooSlow    = errors.New("the nodes responded too slowly")
)

// cutID identifies a cut.
type cutID struct {
	number uint64
	nodes  []uint64 // the raft ID of the node that has each shard
}

func (c cutID) String() string {
	b := binary.BigEndian.AppendUint64(nil, c.number)
	for _, id := range c.nodes {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func parseCutID(text string) (cutID, error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	shards := len(b)/8 - 1
	fits := shards > 0 && shards <= 1+ledger.MaxTaskShards
	if err != nil || len(b)%8 != 0 || !fits {
		return cutID{}, problem.BadParameter.Errorf("%.40q is not the ID of a cut", text).WithHint("use the cut_id from POST /v1/backups/cuts")
	}
	c := cutID{number: binary.BigEndian.Uint64(b)}
	for id := range slices.Chunk(b[8:], 8) {
		c.nodes = append(c.nodes, binary.BigEndian.Uint64(id))
	}
	return c, nil
}

// CreateBackupCut pins all shards at one instant. During an upgrade, the result may have only a reason.
func (s *Service) CreateBackupCut(ctx context.Context) (api.BackupCut, error) {
	s.prepare(ctx)
	giveUp := time.Now().Add(s.OperationTimeout())
	for missed := 0; ; {
		limit := max(maxStop, stopTrips*s.Peers.LongestRoundTrip()) << max(missed+1-shortStops, 0)
		made, err := s.tryCut(ctx, limit)
		slow := errors.Is(err, errTooSlow)
		if slow {
			missed++
		}
		switch {
		case err == nil:
			s.uncut.Store(nil)
			return made, nil
		case missed == maxMissedCuts:
			return api.BackupCut{}, problem.BackupTooSlow.Errorf("in %d tries, the shards could not pin their state within %v", missed, limit)
		case errors.Is(err, errOldRelease):
			s.Cfg.Logger.Warn("the backup copies its shards at different moments", "layer", "L5", "error", err)
			return api.BackupCut{Reason: err.Error()}, nil
		case !slow && time.Now().After(giveUp) || !route.Sleep(ctx, cutRetryPause):
			return api.BackupCut{}, err
		}
	}
}

func (s *Service) tryCut(ctx context.Context, limit time.Duration) (made api.BackupCut, err error) {
	id := cutID{number: s.Random()}
	for shard := range s.Shards() {
		leader, _ := s.Leaders.Of(shard)
		if leader == 0 {
			return made, s.NoLeader(shard)
		}
		id.nodes = append(id.nodes, leader)
	}
	defer func() {
		if err != nil {
			s.Background(func() { _, _ = s.runPhase(s.Ctx, id, phaseDelete, 0) }) // or the pins expire
		}
	}()
	if _, err := s.runPhase(ctx, id, phasePrepare, 0); err != nil {
		return made, err
	}
	indexes, err := s.runPhase(ctx, id, phaseStop, limit)
	if err != nil {
		return made, err
	}
	if _, err := s.runPhase(ctx, id, phaseResume, 0); err != nil {
		return made, err
	}
	if err := s.AwaitControl(ctx); err != nil {
		return made, err
	}
	if int(s.Shards()) != len(id.nodes) {
		return made, problem.NotThereYet.Errorf("the cluster has just added shards")
	}
	return api.BackupCut{ID: id.String(), Indexes: indexes}, nil
}

// runPhase runs a phase on all nodes of a cut at once, and waits for them. For a stop, which lasts at most limit, it
// returns the index of each shard.
func (s *Service) runPhase(ctx context.Context, id cutID, phase string, limit time.Duration) (indexes []uint64, err error) {
	shardsOf := map[uint64][]uint32{}
	for shard, node := range id.nodes {
		shardsOf[node] = append(shardsOf[node], uint32(shard))
	}
	indexes = make([]uint64, len(id.nodes))
	var mu sync.Mutex // guards the results
	var wait contain.Group
	for node, shards := range shardsOf {
		wait.Go(func() {
			a, failure := s.askNode(ctx, node, cutRequest{Cut: id.number, Phase: phase, Shards: shards, Limit: limit})
			mu.Lock()
			defer mu.Unlock()
			err = cmp.Or(err, failure)
			for i := range min(len(shards), len(a.Indexes)) {
				indexes[shards[i]] = a.Indexes[i]
			}
		})
	}
	wait.Wait()
	return indexes, err
}

func (s *Service) askNode(ctx context.Context, node uint64, q cutRequest) (a cutResponse, err error) {
	ctx, cancel := s.WithCallTimeout(ctx)
	defer cancel()
	if node == s.ID.RaftID {
		a, err = s.cutHere(ctx, q)
	} else {
		a, err = route.CallPeer[cutRequest, cutResponse](ctx, s.Router, node, route.MethodCut, q)
	}
	switch {
	case a.Missed:
		return a, errTooSlow
	case errors.As(err, new(*peer.RemoteError)) && s.FormatOf(ledger.ControlShard) < ledger.Format5:
		return a, errOldRelease
	case err != nil && !errors.As(err, new(*api.Error)):
		return a, problem.NodeUnreachable.Errorf("node %s does not respond as the leader of shards %v: %v", s.NodeName(node), q.Shards, err)
	}
	return a, err
}

func (s *Service) cutHere(ctx context.Context, q cutRequest) (cutResponse, error) {
	return s.pins.serve(ctx, s.Store, q)
}

// RenewBackupCut keeps a cut for another [api.BackupCutTTL].
func (s *Service) RenewBackupCut(ctx context.Context, id string) error {
	return s.tellNodes(ctx, id, phaseRenew)
}

// DeleteBackupCut frees the files that a cut pins.
func (s *Service) DeleteBackupCut(ctx context.Context, id string) error {
	return s.tellNodes(ctx, id, phaseDelete)
}

func (s *Service) tellNodes(ctx context.Context, text, phase string) error {
	id, err := parseCutID(text)
	if err == nil {
		_, _ = s.runPhase(ctx, id, phase, 0) // a lost pin matters only to a later read, which reports it
	}
	return err
}

// cutShard names one shard of a cut.
type cutShard struct {
	Cut   uint64 `json:"cut,string"`
	Shard uint32 `json:"shard"`
}

// shardOfCut writes a shard's snapshot in a cut to w, fetching it from the node that has it.
func (s *Service) shardOfCut(ctx context.Context, text string, shard uint32, w io.Writer) error {
	id, err := parseCutID(text)
	if err != nil {
		return err
	}
	if int64(shard) >= int64(len(id.nodes)) {
		return problem.NoShard(shard)
	}
	q, node := cutShard{id.number, shard}, id.nodes[shard]
	if node == s.ID.RaftID {
		return s.shardOfCutHere(ctx, q, w)
	}
	err = transfer.Fetch(ctx, s.Router, node, route.MethodCutShard, q, w)
	gone := errors.Is(err, transfer.ErrUnsupported) || !s.Peers.Up(node) && s.HasLeader(shard) // without a leader, this node may be the one cut off
	if err != nil && gone {
		return problem.BackupCutLost.Errorf("node %s had shard %d for this backup, but is down or has restarted", s.NodeName(node), shard)
	}
	return err
}

func (s *Service) shardOfCutHere(ctx context.Context, q cutShard, w io.Writer) error {
	pin, err := s.pins.use(q.Cut, q.Shard)
	if err != nil {
		return err
	}
	err = s.noteDamage(q.Shard, func() error { return pin.Backup(ctx, w) })
	if errors.Is(err, raftstore.ErrStopped) {
		return errCutLost()
	}
	return err
}
