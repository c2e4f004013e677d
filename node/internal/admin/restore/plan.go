package restore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// loadControl reads the source's control shard, which tells whether the cluster has added task shards.
func (r *restore) loadControl(ctx context.Context) (err error) {
	r.control, err = r.readControl(ctx)
	if err != nil {
		return err
	}
	g := r.control.Growth().Generations
	if len(g) == 0 { // the cluster was not initialized yet
		g = ledger.Generations{r.count - 1}
	}
	if r.survivor != nil && g[0] == r.count-1 { // an identity file has the founding number
		r.count = 1 + g.TaskShards()
	}
	r.fence.Generations = g.Within(r.count)
	if len(r.fence.Generations) == 0 || r.fence.Generations.TaskShards() != r.count-1 {
		return errors.New("the control shard has lost its record of the added shards: add another node's directory, or restore another backup")
	}
	return nil
}

// plan runs before anything is written. It determines the new cluster's security
// settings and, for each shard, the last log index shared with the source.
func (r *restore) plan() error {
	c := r.control
	if err := r.planSecurity(c); err != nil {
		return err
	}
	if r.out.Tokens = authn.Describe(c.Tokens()).Tokens; len(r.out.Tokens) > 0 {
		r.warn("tokens revoked after the " + r.sourceTime() + " are valid again: review the listed tokens and run quorate token revoke")
	}
	r.planChecklist()
	if err := r.planHistory(c); err != nil {
		return err
	}
	return r.planPause(c)
}

// planPause tries the pause on c, because a cluster whose ledger rejected it would start to work.
func (r *restore) planPause(c *control.Control) (err error) {
	if r.cfg.Paused {
		if r.pause, err = fleet.PauseCluster(); err != nil {
			return err
		}
		for _, command := range append(formatUpgrades(), r.pause.Append(nil)) {
			c.Apply(ledger.At{TimeMillis: r.cfg.Now.UnixMilli()}, command, nil)
		}
	}
	r.out.Paused = c.Resource(fleet.ClusterPauseID) != nil
	if r.cfg.Paused && !r.out.Paused {
		return fmt.Errorf("cannot store the pause: the source is at its limit of %d pauses or %d bytes of settings; restore it without --paused on an isolated network",
			control.MaxResources, control.MaxResourceTotalBytes)
	}
	return nil
}

// formatUpgrades returns the commands that raise a shard to the newest formats.
func formatUpgrades() [][]byte {
	return [][]byte{(&ledger.AuditFormat{Version: ledger.AuditFormatNow}).Append(nil), (&ledger.Format{Version: ledger.FormatNow}).Append(nil)}
}

func (r *restore) sourceTime() string {
	if r.survivor != nil {
		return "survivor's last entry"
	}
	return "backup"
}

func (r *restore) warn(text string) {
	if !slices.Contains(r.out.Warnings, text) {
		r.out.Warnings = append(r.out.Warnings, text)
	}
}

func (r *restore) planSecurity(c *control.Control) error {
	s, err := r.sourceSecurity(c)
	if err != nil {
		return err
	}
	if s.Pending != "" {
		r.warn("a key rotation was in progress: run quorate cluster rotate-key again once the cluster is up")
	}
	if len(r.cfg.ClusterKey) > 0 {
		s.Ring, s.Authentication = nil, api.AuthToken
	}
	switch {
	case len(r.cfg.ClusterKey) > 0 || s.Ring != nil:
		d, err := security.Decide(s, security.Options{Key: r.cfg.ClusterKey, AcceptNewKey: r.cfg.AcceptNewKey})
		if err != nil {
			return err
		}
		s, r.out.Warnings = d.State, append(r.out.Warnings, d.Warnings...)
	case r.cfg.AcceptNewKey:
		return errors.New("--accept-new-key needs --cluster-key: create a key with quorate keygen")
	case s.Unverified && !r.cfg.NoAuth:
		r.warn("the backup does not record the cluster's security settings: start the nodes with the original --cluster-key, --auth or --tls-ca")
	}
	if r.cfg.NoAuth {
		s.Authentication, s.Unverified = api.AuthNone, s.Unverified && s.Keyed
	}
	r.security = s
	r.out.Authentication, r.out.Authorities, r.out.KeyStored = s.Authentication, s.Authorities, s.Ring != nil
	for i := range r.ids {
		r.ids[i].Asks = s.Keyed && s.Authentication == api.AuthToken
	}
	return nil
}

func (r *restore) sourceSecurity(c *control.Control) (security.State, error) {
	if m := r.out.Backup; m != nil {
		return security.Restored(c, m.Authentication, m.Authority), nil
	}
	// The node with the newest control shard has the newest key. The others serve if its files are damaged.
	var errs []error
	for _, dir := range append([]string{r.survivor.copies[spec.ControlShard].Dir}, r.survivor.dirs...) {
		s, err := security.Dir{Path: dir}.Survivor(c)
		if err == nil {
			return s, nil
		}
		errs = append(errs, err)
	}
	return security.State{}, errors.Join(errs[1:]...)
}

func (r *restore) planHistory(c *control.Control) error {
	last := make([]uint64, r.count)
	for shard := range r.count {
		if r.survivor == nil {
			last[shard] = r.out.Backup.Contents[shard].Index
		} else if kept := r.survivor.copies[shard]; kept != nil {
			// The old cluster may have replaced uncommitted entries and used their IDs.
			last[shard] = kept.Commit
		}
	}
	h, err := lineage.Read(c)
	if err == nil {
		r.history, err = h.Extend(r.ids[0].ClusterID, last)
	}
	return err
}

// firstTerm implements raftstore.SeedShard.FirstTerm.
func (r *restore) firstTerm(highest uint64) uint64 {
	var taken time.Time
	if r.out.Backup != nil {
		taken = r.out.Backup.Time
	}
	term, ordered := lineage.FirstTerm(highest, taken, r.began)
	if !ordered {
		r.warn("this host's clock disagrees with the source: epochs are above the source's, but may be below those of an earlier restore of it")
	}
	return term
}

// readControl loads the source's control shard into memory.
func (r *restore) readControl(ctx context.Context) (c *control.Control, err error) {
	replay := func(sh raftstore.SeedShard) error {
		return sh.Replay(func(rows []raftstore.KV, meta []byte) error {
			c = control.NewControl(sortedRows(rows), func([]byte) {})
			return c.Restore(meta)
		}, func(e raftstore.Entry) {
			for _, command := range e.Commands {
				c.Apply(ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}, command, nil)
			}
		})
	}
	if r.survivor != nil {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		err = replay(r.survivor.copies[spec.ControlShard].Seed(ctx, nil))
		return c, err
	}
	f, err := backup.Open(r.cfg.Backup)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	err = f.Shard(func(shard uint32, stream *bufio.Reader, _ raftstore.JournalSight) (raftstore.SeedInfo, error) {
		return raftstore.SeedInfo{Shard: shard}, replay(raftstore.SeedShard{Stream: stream})
	})
	return c, err
}

// sortedRows implements ledger.Cold in memory.
type sortedRows []raftstore.KV

func (s sortedRows) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(s, key, func(row raftstore.KV, key []byte) int { return bytes.Compare(row.Key, key) })
}

func (s sortedRows) Get(key []byte) (value []byte, found bool, err error) {
	if i, ok := s.search(key); ok {
		return bytes.Clone(s[i].Value), true, nil
	}
	return nil, false, nil
}

func (s sortedRows) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	i, _ := s.search(from)
	for _, row := range s[i:] {
		if to != nil && bytes.Compare(row.Key, to) >= 0 || !fn(row.Key, row.Value) {
			break
		}
	}
	return nil
}
