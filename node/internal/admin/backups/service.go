package backups

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/transfer"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Backups"}

var _ = ops.Declare(Ops, "record_backup", "POST /v1/backups", "Record the outcome of a backup in the audit log and the metrics. `quorate backup` does this.",
	ops.Operate, ops.ClusterWide, ops.NoOutput((*Service).Record), ops.Client("RecordBackup"))

// Node describes the cluster for a backup's header.
type Node interface {
	Cluster(ctx context.Context) (api.Cluster, error)
}

// Service is a member's backup service.
type Service struct {
	*route.Router
	node     Node
	schedule Schedule
	flush    func(context.Context) error

	outcomes atomic.Pointer[[]resource.Item[outcome]]
	failure  atomic.Pointer[string]   // of this node's last scheduled backup, which the cluster may have been unable to record
	omitted  atomic.Pointer[omission] // of the last backup through this node
	uncut    atomic.Pointer[omission] // set if that backup had no cut
	pins     pinTable
}

// leaderFlushTimeout limits how long the control leader delays another node's backup.
const leaderFlushTimeout = 2 * time.Second

// New returns the service of r's node. Before a backup of the control shard, it calls flush, which must
// write to that shard the state that nodes hold only in memory.
func New(r *route.Router, store *resource.Store, node Node, schedule Schedule, flush func(context.Context) error) *Service {
	s := &Service{Router: r, node: node, schedule: schedule, flush: flush}
	s.pins.cuts = map[uint64]*pinSet{}
	s.outcomes.Store(new([]resource.Item[outcome]))
	resource.NewKind[outcome](store, control.BackupResource).Watch(func(all []resource.Item[outcome], _ error) { s.outcomes.Store(&all) })
	transfer.Serve(r, route.MethodBackup, func(ctx context.Context, shard uint32, w io.Writer) error {
		if shard == spec.ControlShard { // a node of an earlier release leaves the flush to the leader
			brief, cancel := context.WithTimeout(ctx, leaderFlushTimeout)
			_ = flush(brief) // any other node has flushed already, and reports a failure itself
			cancel()
		}
		return s.shardHere(ctx, shard, w)
	})
	route.Handle(r, route.MethodCut, s.cutHere)
	transfer.Serve(r, route.MethodCutShard, s.shardOfCutHere)
	s.Counters.Registry.MustRegister(s.gauges()...)
	return s
}

// Run starts the schedule, if the node has one.
func (s *Service) Run() {
	if s.schedule.Dir != "" {
		s.Loop(newScheduler(s).run)
	}
}

// omission says what a backup may lack.
type omission struct {
	at   time.Time // in ledger time
	text string
}

// prepare flushes before a backup of the control shard. A failure is reported but does not prevent the backup,
// which is needed most when the disks are full or an upgrade is unfinished.
func (s *Service) prepare(ctx context.Context) {
	switch err := s.flush(ctx); {
	case err == nil:
		s.omitted.Store(nil)
	case ctx.Err() == nil:
		s.Cfg.Logger.Warn("the backup may be incomplete", "layer", "L5", "error", err)
		s.omitted.Store(&omission{s.now(), cut(err.Error())})
	}
}

// omittedSince returns what the last backup through this node may lack, or "" if it was taken before start.
func (s *Service) omittedSince(start time.Time) string {
	var texts []string
	for _, o := range []*omission{s.omitted.Load(), s.uncut.Load()} {
		if o != nil && o.at.After(start) {
			texts = append(texts, o.text)
		}
	}
	return strings.Join(texts, "; ")
}

// noteDamage calls write, and records whether it omitted damaged payloads.
func (s *Service) noteDamage(shard uint32, write func() error) error {
	before := s.Store.IncompleteSnapshots()
	err := write()
	if err == nil && s.Store.IncompleteSnapshots() != before {
		s.Cfg.Logger.Warn("the backup omits damaged payloads; keep an earlier backup", "layer", "L5", "shard", shard)
		s.omitted.Store(&omission{s.now(), omitsPayloadsWarning})
	}
	return err
}

// shardHere writes a snapshot of a shard that this node leads.
func (s *Service) shardHere(ctx context.Context, shard uint32, w io.Writer) error {
	err := s.noteDamage(shard, func() error { return s.Store.Backup(ctx, shard, w) })
	if errors.As(err, new(*raftstore.NotLeaderError)) || errors.Is(err, raftstore.ErrNoShard) {
		return problem.ErrNotLeader
	}
	return err
}

// Shard writes a snapshot of a shard to w: from the cut that ctx names, or else a current one from the shard's leader.
func (s *Service) Shard(ctx context.Context, shard uint32, w io.Writer) error {
	if id := api.BackupCutOf(ctx); id != "" {
		return s.shardOfCut(ctx, id, shard, w)
	}
	if shard >= s.Shards() {
		return problem.NoShard(shard)
	}
	if shard == spec.ControlShard {
		s.prepare(ctx)
		s.uncut.Store(&omission{s.now(), "its shards were copied at different moments, because a node or the client runs an earlier release"})
	}
	search, cancel := s.WithCallTimeout(ctx)
	defer cancel()
	out := &countingWriter{w: w}
	for {
		err := problem.ErrNotLeader
		leader, changed := s.Leaders.Of(shard)
		if leader == s.ID.RaftID {
			err = s.shardHere(ctx, shard, out)
		} else if leader != 0 {
			err = transfer.Fetch(ctx, s.Router, leader, route.MethodBackup, shard, out)
		}
		switch {
		case errors.Is(err, transfer.ErrUnsupported):
			return problem.NotLeader.Errorf("shard %d is led by node %s, whose release cannot send it to another node", shard, s.NodeName(leader))
		case !errors.Is(err, problem.ErrNotLeader):
			return err
		case out.n > 0 || !s.Pause(search, changed):
			return s.NoLeader(shard)
		}
	}
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}
