package prune

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/raftstore"
)

const (
	interval = time.Second
	// minAge is the age of the newest data that can be pruned. A node retries a request for no longer than this.
	minAge = 10 * time.Second
	maxAge = 10 * 365 * 24 * time.Hour
	// keepBytes of finished data are never pruned. If another program fills the disk, deleting them would not help.
	keepBytes = 32 << 20
	keepPart  = 8 // of a budget that is smaller than any real one; for tests
	// A round frees this part of the margin in addition to the shortfall, so that rounds are rare.
	extraPart = 4
)

// Service prunes and trims a node's data, and forecasts its growth under the policy refuse.
type Service struct {
	r       *route.Router
	tasks   *tasks.Tasks
	audit   *audit.Audit
	measure func() (api.DiskParts, error)

	// The loop publishes the missing bytes for the peers; see demand.
	pruneShort, trimShort atomic.Int64

	// The loop owns these fields.
	trimmer  *tasks.Trimmer
	progress time.Time // when space was last ample or something was pruned
	logged   string    // the last error
}

// New returns the service. measure returns the node's current disk usage.
func New(r *route.Router, t *tasks.Tasks, a *audit.Audit, measure func() (api.DiskParts, error)) *Service {
	s := &Service{r: r, tasks: t, audit: a, measure: measure, trimmer: t.NewTrimmer()}
	route.Handle(r, route.MethodSpaceDemands, s.demandsHere)
	return s
}

// Run starts the loops that free space.
func (s *Service) Run() {
	s.progress = time.Now()
	s.r.Loop(func() { s.r.Every(interval, s.makeRoom) })
	if s.r.Cfg.PruneDisk {
		s.r.Loop(func() { s.r.Every(agentInterval, s.pruneAgents) })
	}
}

// makeRoom prunes if that is the node's policy, and trims if admitted tasks still lack space.
func (s *Service) makeRoom() {
	for again := true; again && s.r.Ctx.Err() == nil; {
		if s.r.Cfg.PruneDisk {
			s.prune()
		}
		freed, err := s.trim()
		s.logFailure(err)
		again = freed > 0 && err == nil
	}
}

func (s *Service) logFailure(err error) {
	if err != nil && err.Error() != s.logged && s.r.Ctx.Err() == nil {
		s.logged = err.Error()
		s.r.Cfg.Logger.Warn("cannot free disk space; retrying", "layer", "L5", "error", err)
	}
}

// prune deletes until the node has its margin again, or may delete nothing more.
func (s *Service) prune() {
	for s.r.Ctx.Err() == nil {
		if s.r.Store.Space().Level < raftstore.SpaceTight {
			s.progress = time.Now()
			s.pruneShort.Store(0)
			s.r.CannotPrune.Store(false)
			return
		}
		result, err := s.round()
		s.logFailure(err)
		if result >= pruned {
			s.progress = time.Now()
		}
		s.r.CannotPrune.Store(result == nothingLeft || time.Since(s.progress) > minAge+2*interval)
		if result != prunedEnough || err != nil {
			return
		}
	}
}

// outcome is the result of a round.
type outcome uint8

const (
	nothingLeft  outcome = iota
	notNow               // the data is too new, a snapshot pins it, no majority needs the space, or the round failed
	pruned               // it deleted less than it wanted, or had no need to
	prunedEnough         // by estimate; the next round measures the effect
)

func (s *Service) round() (outcome, error) {
	if _, spare, err := s.sizes(); err != nil || spare <= 0 {
		s.pruneShort.Store(0)
		return nothingLeft, err
	}
	space, err := s.r.Store.Reclaim(s.r.Ctx)
	if err != nil || space.Pinned {
		s.pruneShort.Store(0)
		return notNow, err
	}
	short := space.MarginBytes - space.RoomBytes - space.TrimmedBytes
	s.pruneShort.Store(short)
	if space.Level < raftstore.SpaceTight || short <= 0 {
		return pruned, nil
	}
	data, spare, err := s.sizes()
	if err != nil || spare <= 0 {
		return nothingLeft, err
	}
	x := shortage{short, data}
	shards, wanted := s.agreedShards(x, func(d demands) demand { return d.Prune })
	if wanted == 0 { // the node may still delete its own audit records, but only for its own budget
		tight, _ := raftstore.BudgetLimits(s.r.Store.DiskHealth().BudgetBytes)
		wanted = x.over(tight)
	}
	if wanted == 0 {
		return notNow, nil
	}
	need := min(wanted+space.MarginBytes/extraPart, spare)
	freed, err := s.deleteFiles(need)
	if err == nil && freed < need {
		var more int64
		more, err = s.deleteOldest(need-freed, shards)
		freed += more
	}
	if freed == 0 {
		return notNow, err
	}
	if _, rerr := s.r.Store.Reclaim(s.r.Ctx); rerr != nil || freed < need {
		return pruned, errors.Join(err, rerr)
	}
	return prunedEnough, err
}

// sizes returns the size of the node's replicas and archives, and estimates how much of it can be pruned.
func (s *Service) sizes() (data, spare int64, err error) {
	p, err := s.measure()
	keep := int64(keepBytes)
	if budget := s.r.Store.DiskHealth().BudgetBytes; budget > 0 {
		keep = min(keep, budget/keepPart)
	}
	space := s.r.Store.Space()
	finished := p.State
	if space.Level < raftstore.SpaceLow { // the backlog's size is before compression, so do not reject work on this estimate
		_, backlog := s.r.Backlogs()
		finished = max(p.State-backlog.Bytes, 0)
	}
	if !audit.Inside(s.r.Cfg.DataDir, s.r.Cfg.ArchiveDir) {
		p.Archive = 0
	}
	err = errors.Join(err, s.audit.MerkleLogs.Fs.Walk(s.removedDir(), func(_ string, size int64) { p.Archive += size }))
	records := p.Journal - space.TrimmedBytes + p.Hashes + p.Index + p.Archive
	spare = finished + records - keep
	if spare < keep/extraPart && space.Level < raftstore.SpaceLow { // not worth a compaction
		spare = 0
	}
	return p.Log + p.State + records, spare, err
}

// removedDir holds the journals of the replicas that have moved to other nodes.
func (s *Service) removedDir() string { return filepath.Join(s.r.Cfg.DataDir, "removed") }

// deleteFiles deletes the journals of removed replicas, then each shard's oldest archives inside the data directory.
func (s *Service) deleteFiles(need int64) (freed int64, err error) {
	fs, sizes := s.audit.MerkleLogs.Fs, map[string]int64{}
	var removed, archives []string
	err = fs.Walk(s.removedDir(), func(path string, size int64) { removed, sizes[path] = append(removed, path), size })
	if err == nil && audit.Inside(s.r.Cfg.DataDir, s.r.Cfg.ArchiveDir) {
		err = fs.Walk(s.r.Cfg.ArchiveDir, func(path string, size int64) {
			if ok, _ := filepath.Match("[0-9]*-[0-9]*-[0-9]*.jsonl.zst", filepath.Base(path)); ok {
				archives = append(archives, path)
			}
			sizes[path] = size
		})
	}
	slices.Sort(archives)
	for _, path := range append(removed, archives...) {
		if freed >= need || err != nil {
			break
		}
		for _, name := range []string{path + ".keys", path + ".checkpoint", path} {
			if size, exists := sizes[name]; exists && err == nil {
				freed, err = freed+size, fs.Remove(name)
			}
		}
		s.r.Cfg.Logger.Info("pruned a file", "layer", "L7", "file", path)
	}
	return freed, err
}

// deleteOldest deletes about need bytes of finished tasks and audit records. It lowers the age limit in steps of a
// quarter, and at each age takes the tasks first, but only from the agreed shards.
func (s *Service) deleteOldest(need int64, agreed []uint32) (freed int64, err error) {
	shards, now := s.r.Store.Shards(), s.r.LedgerMillis()
	files, ends, evicted := map[uint32][]audit.JournalFile{}, map[uint32]int64{}, 0
	var errs []error
	for _, shard := range shards {
		files[shard], err = s.audit.PrunableFiles(shard)
		errs = append(errs, err)
	}
	planned, failed := map[uint32]int64{}, map[uint32]bool{}
	for age, last := maxAge, false; !last && freed < need; age = max(age-age/4, minAge) {
		last = age == minAge
		for _, shard := range agreed {
			if freed < need && !failed[shard] {
				count, bytes, err := s.tasks.Prune(shard, age, need-freed)
				if errs, failed[shard] = append(errs, err), err != nil; err == nil {
					evicted, freed = evicted+count, freed+bytes
				}
			}
		}
		for _, shard := range shards {
			for ; freed < need && len(files[shard]) > 0 && files[shard][0].EndMillis < now-age.Milliseconds(); files[shard] = files[shard][1:] {
				f := files[shard][0]
				ends[shard], planned[shard], freed = f.End, planned[shard]+f.Bytes, freed+f.Bytes
			}
		}
	}
	if evicted > 0 {
		s.r.Cfg.Logger.Info("pruned the oldest finished tasks", "layer", "L7", "tasks", evicted)
	}
	for shard, end := range ends {
		if err := s.audit.Prune(s.r.Ctx, shard, end); err != nil {
			errs, freed = append(errs, err), freed-planned[shard]
		}
	}
	return freed, errors.Join(errs...)
}

// Agents that register under a new ID at each start would fill the control shard, which is in memory.
const (
	agentInterval   = time.Minute
	maxAbsentAgents = 4096
	minAbsence      = time.Hour
)

// pruneAgents deregisters the longest absent agents beyond maxAbsentAgents. Only the control shard's leader does so.
func (s *Service) pruneAgents() {
	st, _ := s.r.Store.ShardStatus(spec.ControlShard) // read before the agents, so that a later registration survives
	if !st.Ready || s.r.FormatOf(spec.ControlShard) < ledger.Format3 {
		return
	}
	var agents []control.Agent
	s.r.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			isLink := strings.HasPrefix(a.ID, api.LinkAgentPrefix) // an absent link keeps its tasks
			if !isLink && (a.State == control.AgentUnresponsive || a.State == control.AgentOffline) {
				agents = append(agents, control.Agent{ID: a.ID, UpdatedMillis: a.UpdatedMillis})
			}
		})
	})
	var cmds []ledger.Command
	for _, a := range surplusAgents(agents, s.r.LedgerMillis()) {
		cmds = append(cmds, &control.AgentDeregisterAsOf{ID: a.ID, AsOf: st.Applied})
	}
	if len(cmds) > 0 {
		s.r.DoLocal(s.r.Ctx, spec.ControlShard, cmds) // the next round repeats what fails
		s.r.Cfg.Logger.Info("pruned the longest absent agents", "layer", "L3", "agents", len(cmds))
	}
}

// surplusAgents returns the absent agents to deregister.
func surplusAgents(absent []control.Agent, nowMillis int64) []control.Agent {
	slices.SortFunc(absent, func(a, b control.Agent) int { return cmp.Compare(a.UpdatedMillis, b.UpdatedMillis) })
	return slices.DeleteFunc(absent[:max(len(absent)-maxAbsentAgents, 0)], func(a control.Agent) bool {
		return a.UpdatedMillis > nowMillis-minAbsence.Milliseconds()
	})
}
