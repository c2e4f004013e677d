package repair

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/raftstore"
)

const (
	// MaxRepairs limits how often a node replaces its replicas within Window. More damage indicates a failing device.
	MaxRepairs = 3
	// Window is also how long a repair is reported.
	Window = 24 * time.Hour

	// A node that waits with a closed store tries it again after a delay that doubles, up to 16 minutes.
	firstRetryDelay   = 30 * time.Second
	maxRetryDoublings = 5

	maxHistory = 64 // repairs in place that are remembered

	ownDir      = "repair"
	pendingFile = "pending.json"
	historyFile = "history.json"
	peersFile   = "peers.json"
)

// ErrRestart is the fatal error of a node that continues its repair when it is opened again.
var ErrRestart = errors.New("the node's data is damaged; it copies the data from its peers when it starts again")

// Pending is an unfinished repair. The zero value means that there is none.
type Pending struct {
	Reason  string `json:"reason"`
	Old     uint64 `json:"old_raft_id,string"`
	New     uint64 `json:"new_raft_id,string"`
	Failed  bool   `json:"failed,omitempty"`  // the store stopped, so the next start does not open it
	Swapped bool   `json:"swapped,omitempty"` // the cluster has replaced Old
	Nested  bool   `json:"nested,omitempty"`  // an earlier store is still set aside, so this one goes into a subdirectory
	Retries uint   `json:"retries,omitempty"` // restarts to try the closed store again

	OnlyPayloads bool `json:"only_payloads,omitempty"` // a node without peers keeps serving
}

// event is a past repair.
type event struct {
	At      time.Time `json:"at"`
	Reason  string    `json:"reason"`
	InPlace bool      `json:"in_place,omitempty"` // it does not count toward MaxRepairs
	Lost    bool      `json:"lost,omitempty"`     // no peer could supply the data
	Report  string    `json:"report,omitempty"`   // the path of a rescue's report
}

// State is the repair state of a locked data directory. It is safe for concurrent use.
type State struct {
	SelfRescue bool // see node.Config; set before any other use

	fs     files.FS
	dir    string
	log    *slog.Logger
	now    func() time.Time
	passes atomic.Int64 // of the scrub
	intact atomic.Bool  // the files are new, or the latest scrub of this process found no damage

	mu      sync.Mutex // guards the fields below and the files in ownDir
	id      bootstrap.Identity
	pending Pending
	peers   []string // gossip addresses of the other members; nil if unknown

	rescueFailed time.Time
	rescueError  error
}

// Open reads the repair state. Its own files count as empty if they are damaged.
func Open(fs files.FS, dir string, id bootstrap.Identity, log *slog.Logger, now func() time.Time) *State {
	s := &State{fs: fs, dir: dir, id: id, log: log, now: now}
	s.intact.Store(id.Incarnation == 1)
	s.peers = load[[]string](s, peersFile)
	if p := load[Pending](s, pendingFile); p.New != 0 && (p.Old == id.RaftID || p.New == id.RaftID) {
		s.pending = p
	}
	return s
}

func (s *State) path(name string) string { return filepath.Join(s.dir, ownDir, name) }

func load[T any](s *State, name string) T {
	var v, empty T
	if s.fs.ReadJSON(s.path(name), &v) != nil {
		return empty
	}
	return v
}

func (s *State) saveLocked(name string, v any) error {
	err := errors.Join(s.fs.MkdirAll(s.path("")), s.fs.WriteJSON(s.path(name), v))
	if err != nil {
		s.log.Warn("cannot save the repair state", "layer", "L5", "error", err)
	}
	return err
}

// Pending returns the unfinished repair.
func (s *State) Pending() Pending {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending
}

// Damaged reports whether the store in the data directory is damaged.
func (s *State) Damaged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending.Old == s.id.RaftID
}

// Peers returns the other members' last known gossip addresses, and whether there are other members.
func (s *State) Peers() (addrs []string, exist bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers, s.hasPeersLocked()
}

func (s *State) hasPeersLocked() bool {
	return len(s.peers) > 0 || s.peers == nil && (s.id.Joined || len(s.id.Voters) > 1)
}

// Found records damage to the store.
func (s *State) Found(damage error) {
	if tail, ok := errors.AsType[*raftstore.LostTailError](damage); ok {
		damage = tail.Damage // reports outlast the remedy
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	onlyPayloads := raftstore.OnlyPayloads(damage)
	if s.pending.Old == s.id.RaftID {
		if s.pending.OnlyPayloads && !onlyPayloads {
			s.pending.OnlyPayloads = false
			s.pending.Reason = damage.Error()
		}
		return
	}
	hint := "it is copied from other nodes once they have a quorum without this one"
	if !s.hasPeersLocked() {
		hint = rescueHint(s.permitRescueLocked())
	}
	s.log.Error("this node's data is damaged", "layer", "L5", "error", damage, "hint", hint)
	s.pending = Pending{Reason: damage.Error(), Old: s.id.RaftID, New: bootstrap.NewRaftID(), OnlyPayloads: onlyPayloads}
	_ = s.saveLocked(pendingFile, s.pending) // Permit saves it again
}

// SetFailed records whether the next start must leave the damaged store closed.
func (s *State) SetFailed(failed bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending.Failed = failed
	return s.saveLocked(pendingFile, s.pending)
}

// BeginRetry reports whether a node that has waited this long with a closed store should restart and open it, and
// counts the retry. The quorum that the swap waits for may need this store's vote.
func (s *State) BeginRetry(waited time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending.Swapped || waited < firstRetryDelay<<min(s.pending.Retries, maxRetryDoublings) {
		return false
	}
	s.pending.Retries++
	_ = s.saveLocked(pendingFile, s.pending) // at worst, the delay does not grow
	return true
}

// Permit returns nil if the node may ask for the swap. The new raft ID is then durable.
func (s *State) Permit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.pending.Swapped && s.exhausted() {
		return s.errExhausted()
	}
	if load[Pending](s, pendingFile) == s.pending {
		return nil
	}
	return s.saveLocked(pendingFile, s.pending)
}

// recent returns the repairs within Window, oldest first. It reads the file, which an operator may delete.
func (s *State) recent() []event {
	return slices.DeleteFunc(load[[]event](s, historyFile), func(e event) bool { return s.now().Sub(e.At).Abs() > Window })
}

func (s *State) exhausted() bool {
	return len(slices.DeleteFunc(s.recent(), func(e event) bool { return e.InPlace })) >= MaxRepairs
}

func (s *State) errExhausted() error {
	return fmt.Errorf("its data was damaged again after %d repairs in %v: replace the storage device, or delete %s to allow more repairs", MaxRepairs, Window, s.path(historyFile))
}

// RepairedInPlace records a repair that needs no new raft ID.
func (s *State) RepairedInPlace(reason string) {
	s.log.Warn("continuing after damage to a file", "layer", "L5", "reason", reason)
	s.remember(event{At: s.now(), Reason: reason, InPlace: true})
}

// LostWrites records that a shard continues from a log entry although later ones may have been acknowledged.
func (s *State) LostWrites(shard uint32, kept uint64) {
	s.log.Error("acknowledged writes may be lost; open effects are verified before they run", "layer", "L5", "shard", shard, "after_index", kept)
	s.remember(event{At: s.now(), Reason: fmt.Sprintf("shard %d after index %d", shard, kept), InPlace: true, Lost: true})
}

func (s *State) remember(e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	history := s.recent()
	if len(history) < maxHistory || e.Lost && !history[len(history)-1].Lost {
		_ = s.saveLocked(historyFile, append(history, e)) // only a report
	}
}

// Swapped records that the cluster has replaced the old raft ID.
func (s *State) Swapped() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending.Swapped {
		return nil
	}
	occupied, err := s.fs.Exists(s.asideDir())
	if err != nil {
		return err
	}
	s.pending.Swapped, s.pending.Nested = true, occupied
	if err := s.saveLocked(pendingFile, s.pending); err != nil {
		return err
	}
	return s.saveLocked(historyFile, append(s.recent(), event{At: s.now(), Reason: s.pending.Reason}))
}

// finish ends the repair p, unless there is newer damage.
func (s *State) finish(p Pending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending != p {
		return
	}
	if err := s.fs.Remove(s.path(pendingFile)); err == nil || errors.Is(err, os.ErrNotExist) {
		s.pending = Pending{}
		s.log.Warn("repair finished", "layer", "L5", "damage", p.Reason)
	}
}
