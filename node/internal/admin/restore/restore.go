package restore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/cluster/address"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// RestoreConfig configures a restore. The source is either Backup, or Survivor and Survivors.
type RestoreConfig struct {
	Backup   string // a file written by `quorate backup`
	Survivor string // the data directory of a stopped node whose cluster lost its quorum
	// Survivors are further such directories. Each shard is restored from its most up-to-date intact copy.
	Survivors []string
	// SkipDamaged lets the restore continue without the rows and log entries that no survivor has intact.
	SkipDamaged bool
	// AcceptLost lets the restore continue even if the survivors lack replicas of some shards. Those shards
	// start empty.
	AcceptLost bool

	// DataDir is the new data directory if there is one member. With several members, each gets
	// DataDir/<node ID>. The directories must be absent or empty.
	DataDir string
	Members []RestoreMember // nodes of the new cluster; at least one
	Cluster string          // name of the new cluster; default the old name
	Now     time.Time       // timestamp of the restore

	// ClusterKey is the source cluster's key. It is verified and stored in the new directories.
	// Default: the survivor's key, or the key passed at the first start.
	ClusterKey []byte
	// AcceptNewKey lets ClusterKey replace the source cluster's key, if that key was lost.
	AcceptNewKey bool
	// NoAuth makes the new cluster accept callers without a token.
	NoAuth bool
	// Paused keeps the new cluster from running tasks, schedules, timers and outbound calls, until it is
	// resumed with api.Pause.Cluster.
	Paused bool
}

// RestoreMember is a node of the new cluster.
type RestoreMember struct{ NodeID, PeerAddr string }

// Restored describes the result of a restore.
type Restored struct {
	Cluster      string            `json:"cluster"`
	ClusterID    string            `json:"cluster_id"`
	OldClusterID string            `json:"old_cluster_id"`
	Nodes        []RestoredNode    `json:"nodes"`
	Shards       []RestoredShard   `json:"shards"`
	Backup       *backup.Manifest  `json:"backup,omitempty"`
	Survivor     *RestoredSurvivor `json:"survivor,omitempty"`

	Authentication string      `json:"authentication"`        // as in api.Cluster
	Authorities    []string    `json:"authorities,omitempty"` // fingerprints of the cluster keys that the nodes need
	KeyStored      bool        `json:"key_stored"`            // the directories contain the key
	Tokens         []api.Token `json:"tokens"`                // the source's tokens; those revoked after the backup are valid again
	Warnings       []string    `json:"warnings"`
	Checklist      []string    `json:"checklist"` // the operator's next steps, in order; Warnings contains them too

	InDoubt backup.Doubts `json:"in_doubt"`
	Paused  bool          `json:"paused,omitempty"` // by RestoreConfig.Paused, or because the source was paused
}

// RestoredNode describes one restored data directory.
type RestoredNode struct {
	NodeID  string `json:"node_id"`
	RaftID  string `json:"raft_id"`
	DataDir string `json:"data_dir"`
}

// RestoredShard describes a shard's initial state after a restore.
type RestoredShard struct {
	Shard      uint32 `json:"shard"`
	Index      uint64 `json:"last_index"`
	Records    uint64 `json:"ledger_records"`
	LedgerHead string `json:"ledger_head"`
	EpochFloor uint64 `json:"epoch_floor"` // leases up to this epoch are invalid
	// The next three fields are set only when restoring from a survivor. Log entries up to index Commit were
	// known to be committed. Uncertain counts the later entries, which are kept too.
	Commit     uint64 `json:"survivor_commit_index,omitempty"`
	Uncertain  uint64 `json:"uncertain_entries,omitempty"`
	MayHaveLed bool   `json:"survivor_may_have_led,omitempty"`
	Lost       bool   `json:"lost,omitempty"`      // the survivor had no replica, so the shard starts empty
	From       string `json:"from_node,omitempty"` // the survivor that supplied the last entry
}

// RestoredSurvivor describes the surviving nodes.
type RestoredSurvivor struct {
	NodeID string   `json:"node_id"`
	Lost   []string `json:"other_nodes"`
	Shards []uint32 `json:"lost_shards,omitempty"` // shards without a replica on the survivor

	NodeIDs []string         `json:"node_ids"` // all survivors; NodeID is the first
	Damaged []RestoredDamage `json:"damaged,omitempty"`
}

// Run performs a restore; see node.Restore.
func Run(ctx context.Context, cfg RestoreConfig) (Restored, error) {
	r := restore{cfg: cfg, began: time.Now()}
	err := contain.Call(slog.New(slog.DiscardHandler), "reading the source", func() error { return r.run(ctx) })
	if err != nil {
		return Restored{}, fmt.Errorf("restore: %w", err)
	}
	return r.out, nil
}

type restore struct {
	cfg   RestoreConfig
	out   Restored
	ids   []bootstrap.Identity
	from  bootstrap.ID
	name  string // name of the old cluster
	count uint32 // number of shards
	what  string // description of the source, for the ledger

	survivor *survivors // nil if the source is a backup
	began    time.Time  // real start time; a later restore gets higher raft terms
	security security.State
	history  *control.DocumentPut
	pause    *control.ResourcePut // nil unless cfg.Paused
	control  *control.Control     // of the source
	fence    task.Fence           // has the generations of the source
}

func (r *restore) run(ctx context.Context) error {
	if (r.cfg.Backup == "") == (len(r.cfg.survivorDirs()) == 0) {
		return errors.New("specify either a backup or a survivor's data directory")
	}
	dirs, err := r.dirs()
	if err != nil {
		return err
	}
	if r.cfg.Backup != "" {
		err = r.checkBackup(ctx)
	} else {
		r.survivor = &survivors{dirs: r.cfg.survivorDirs(), nodes: map[string]string{}}
		defer r.survivor.close()
		err = r.openSurvivors(ctx)
	}
	if err != nil {
		return err
	}
	if err := r.newIdentities(); err != nil {
		return err
	}
	if err := r.plan(); err != nil {
		return err
	}
	applyOwner := files.InheritOwner(dirs...)
	defer func() { // also after a failure, which leaves empty directories
		if err := applyOwner(); err != nil {
			r.warn(err.Error())
		}
	}()
	for i, dir := range dirs {
		if err := r.seed(ctx, r.ids[i], dir, i == 0); err != nil {
			return errors.Join(fmt.Errorf("%s: %w", dir, err), r.undo(dirs))
		}
	}
	r.out.InDoubt = r.listDoubts(dirs[0])
	if why := r.out.InDoubt.Error; why != "" && r.survivor != nil && len(r.out.Survivor.Damaged) > 0 { // the nodes would fail likewise
		return errors.Join(fmt.Errorf("the data that remains is unusable: %s", why), r.undo(dirs))
	}
	if !route.Sleep(ctx, lineage.Headroom-time.Since(r.began)) {
		return errors.Join(ctx.Err(), r.undo(dirs))
	}
	for i, dir := range dirs { // identities are saved last, because a node can start once it has one
		if err := r.ids[i].Save(files.FS{}, dir); err != nil {
			return errors.Join(err, r.undo(dirs))
		}
		r.out.Nodes = append(r.out.Nodes, RestoredNode{r.ids[i].NodeID, fmt.Sprintf("%016x", r.ids[i].RaftID), dir})
	}
	return nil
}

// dirs validates the members and returns their data directories.
func (r *restore) dirs() (dirs []string, err error) {
	if len(r.cfg.Members) == 0 || len(r.cfg.Members) > bootstrap.MaxVoters {
		return nil, fmt.Errorf("%d members, want 1 to %d", len(r.cfg.Members), bootstrap.MaxVoters)
	}
	r.cfg.Members = slices.Clone(r.cfg.Members)
	for i := range r.cfg.Members {
		m := &r.cfg.Members[i]
		if m.NodeID = strings.TrimSpace(m.NodeID); !members.IsNodeID(m.NodeID) {
			return nil, fmt.Errorf("member %q: %s", m.NodeID, members.WantNodeID)
		}
		if m.PeerAddr, err = address.ParseAdvertised(m.PeerAddr, api.PeerPort); err != nil {
			return nil, fmt.Errorf("member %q: %w", m.NodeID, err)
		}
		dir := r.cfg.DataDir
		if len(r.cfg.Members) > 1 {
			dir = filepath.Join(dir, m.NodeID)
		}
		if names, err := (files.FS{}).List(dir); err == nil && len(names) > 0 {
			return nil, fmt.Errorf("%s is not empty (it contains %s): restore into a new or empty directory", dir, names[0])
		} else if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

func (r *restore) undo(dirs []string) error {
	var errs []error
	for _, dir := range dirs {
		names, _ := files.FS{}.List(dir)
		for _, name := range names {
			errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	return errors.Join(errs...)
}

func (r *restore) checkBackup(ctx context.Context) error {
	m, err := backup.Check(r.cfg.Backup)
	if err != nil {
		return err
	}
	if r.from, err = bootstrap.ParseID(m.ClusterID); err != nil {
		return err
	}
	r.name, r.count, r.out.Backup = m.Cluster, m.Shards, &m
	r.what = "backup of " + m.Time.Format(time.RFC3339)
	return r.loadControl(ctx)
}

// newIdentities generates the identities of the new nodes.
func (r *restore) newIdentities() (err error) {
	name := r.cfg.Cluster
	if name == "" {
		name = r.name
	}
	voters := make([]bootstrap.Voter, len(r.cfg.Members))
	for i, m := range r.cfg.Members {
		voters[i] = bootstrap.Voter{NodeID: m.NodeID, PeerAddr: m.PeerAddr}
	}
	if r.ids, err = bootstrap.NewIdentities(name, 1+r.fence.Generations[0], voters, nil); err != nil {
		return err
	}
	r.out.Cluster, r.out.ClusterID, r.out.OldClusterID = name, r.ids[0].ClusterID.String(), r.from.String()
	return nil
}

// commands returns the commands that switch a shard's state machine to the new cluster.
func (r *restore) commands(info raftstore.SeedInfo) [][]byte {
	c := &ledger.ClusterRestored{ClusterID: r.ids[0].ClusterID, From: r.from, Name: r.out.Cluster, Shards: r.count,
		EpochFloor: epochFloor(info.NewTerm), Source: r.what}
	if r.out.Survivor != nil && slices.Contains(r.out.Survivor.Shards, info.Shard) {
		c.Source += ", which had no replica of this shard: what was in it is lost"
	} else if r.out.Survivor != nil && slices.ContainsFunc(r.out.Survivor.Damaged, func(d RestoredDamage) bool { return d.Shard == info.Shard }) {
		c.Source += ", without this shard's damaged data"
	}
	for _, v := range r.ids[0].Voters {
		c.Members = append(c.Members, ledger.Node{RaftID: v.RaftID, NodeID: v.NodeID, PeerAddr: v.PeerAddr})
	}
	// The format upgrades come first, so that even an older source is restored under the newest rules. All
	// commands share one log entry, so no lease can be granted between them.
	list := append(formatUpgrades(), c.Append(nil))
	if info.Shard == spec.ControlShard {
		list = append(list, r.history.Append(nil))
		if r.pause != nil {
			list = append(list, r.pause.Append(nil))
		}
	} else if len(r.fence.Generations) > 1 { // the copy may predate its fence, while a later owner's copy has keys
		list = append(list, r.fence.Append(nil))
	}
	if info.Shard != spec.ControlShard {
		list = append(list, task.StartVerificationPeriod().Append(nil))
	}
	return list
}

// epochFloor returns an upper bound on the epochs issued before the new cluster's first term.
func epochFloor(term uint64) uint64 { return (term+1)<<task.EpochTermShift - 1 }

// seed writes one node's data directory.
func (r *restore) seed(ctx context.Context, id bootstrap.Identity, dir string, report bool) error {
	voters := make([]uint64, len(id.Voters))
	for i, v := range id.Voters {
		voters[i] = v.RaftID
	}
	s, err := raftstore.NewSeed(raftstore.SeedConfig{Dir: dir, RaftID: id.RaftID, Voters: slices.Clone(voters), TimeMillis: r.cfg.Now.UnixMilli()})
	if err != nil {
		return err
	}
	defer s.Abort()
	if r.survivor != nil {
		err = r.fromSurvivors(ctx, s, report)
	} else {
		err = r.fromBackup(s, report)
	}
	if err != nil {
		return err
	}
	if err := s.Finish(); err != nil {
		return err
	}
	return security.Dir{Path: dir}.Save(r.security)
}

func (r *restore) fromBackup(s *raftstore.Seed, report bool) error {
	f, err := backup.Open(r.cfg.Backup)
	if err != nil {
		return err
	}
	defer f.Close()
	for range r.count {
		err := f.Shard(func(shard uint32, stream *bufio.Reader, audit raftstore.JournalSight) (raftstore.SeedInfo, error) {
			info, err := s.Add(raftstore.SeedShard{Stream: stream, Commands: r.commands, Journal: audit, FirstTerm: r.firstTerm})
			if err == nil && report {
				x := r.out.Backup.Contents[shard]
				r.out.Shards = append(r.out.Shards, RestoredShard{Shard: shard, Index: info.Last, Records: x.Records, LedgerHead: x.LedgerHead, EpochFloor: epochFloor(info.NewTerm)})
			}
			return info, err
		})
		if err != nil {
			return err
		}
	}
	_, err = f.Finish()
	return err
}
