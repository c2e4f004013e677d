package raftstore

import (
	"context"
	"io"
)

// Entry is a committed log entry passed to a Machine. Its slices are valid only during the call.
type Entry struct {
	Index, Term uint64
	TimeMillis  int64    // wall clock of the proposer, milliseconds since the Unix epoch
	Commands    [][]byte // in the order proposed, at least one
	Local       bool     // proposed by this process since it started, so outcomes are needed
}

// Machine is the state machine one shard replicates. Restore, Apply, Freeze, Thaw, Lead and Follow are called from
// the shard's goroutine only, one at a time.
type Machine interface {
	// Restore rebuilds the state from the state checkpoint in r, at open and after a snapshot
	// installation. meta is nil if there has never been a checkpoint.
	Restore(r Reader, meta []byte) error
	// Apply changes the state. It returns nil or one outcome per command; outcomes are ignored unless e.Local.
	// It must be deterministic. A panic is a broken invariant and stops the store.
	Apply(e Entry) (outcomes [][]byte)
	// Freeze returns the changes since the last Freeze. It blocks Apply, so work longer than a few
	// milliseconds belongs in Changes.More. It is not called again before Thaw.
	Freeze() Changes
	// Thaw signals that the frozen changes are durable and visible in Reader. It blocks Apply, so
	// long work belongs in Changes.Durable.
	Thaw()
	// Lead signals that this replica is the leader in term and has applied all entries of earlier
	// terms.
	Lead(term uint64)
	// Follow signals that this replica is not the leader. leader is 0 if unknown.
	Follow(leader uint64)
	// Digest hashes the logical state. It must be equal on all replicas at the same applied index,
	// and may be slow.
	Digest() uint64
}

// Advisor is a Machine that can ask for a state checkpoint, because the size of the log does not tell how much
// memory or disk space one would release.
type Advisor interface {
	// CheckpointNeed is called often from the shard's goroutine, so it must be cheap.
	CheckpointNeed() Need
}

// Need is the urgency of a state checkpoint.
type Need uint8

// Needs, in ascending order of urgency.
const (
	NeedNone     Need = iota
	NeedForSpace      // a checkpoint frees some disk space; like NeedSoon while space is low
	NeedSoon          // within Config.CheckpointInterval, even below Config.CheckpointMinBytes
	NeedNow
)

// Changes are the writes of one state checkpoint, in any order. Keys are local to the shard and
// must be unique across Puts and Deletes. The store owns the slices until it calls Durable or Thaw.
type Changes struct {
	Puts    []KV
	Deletes [][]byte
	Meta    []byte // passed to Restore

	// Reclaim lists ranges of deleted rows whose disk space is freed soon after the changes are
	// written. A restart before then leaves them to ordinary compactions.
	Reclaim []KeyRange
	// Purge lists rows whose older versions must leave the disk. If it is not empty, so must all log entries up
	// to this checkpoint. The store begins after 15 seconds, and resumes after a restart.
	Purge []KeyRange
	// FreedBytes estimates the size of the old rows that these changes delete. The store compacts the state
	// once they add up; see [Store.Reclaim].
	FreedBytes int64
	// Urgent writes the changes without pauses for foreground work, because that work is waiting for them.
	Urgent bool

	// More, if set, returns further changes until more is false. It runs concurrently with Apply,
	// but must return the state as of Freeze.
	More func() (puts []KV, deletes [][]byte, more bool)
	// Durable, if set, is called repeatedly before Thaw until it returns false. It runs
	// concurrently with Apply and lets the machine incrementally release data that is now visible
	// in Reader.
	Durable func() (more bool)
}

// KV is a key-value pair. It is an alias, so producers can declare an identical type without
// importing this package.
type KV = struct{ Key, Value []byte }

// Reader reads the state of a shard as of its last state checkpoint. It is safe for concurrent use.
type Reader interface {
	// Get returns a copy of the value.
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls fn with every key in [from, to) in ascending order until fn returns false. A nil to means the end
	// of the shard. Key and value are valid during the call only.
	Scan(from, to []byte, fn func(key, value []byte) bool) error
}

// Journal is a shard's append-only record file. Apply appends records, and they become durable
// before their log entries are truncated. At open, the journal is reset to the state checkpoint and
// rebuilt by replay.
type Journal interface {
	// Append copies a record to the journal. Only Apply may call it.
	Append(record []byte)
	// Size returns the length in bytes, including buffered and trimmed data.
	Size() int64
	// Read calls fn for each record from offset onward until fn returns false. fn receives the
	// record's offset, the next offset and the record, which is valid only during the call. Read is
	// safe for concurrent use. It returns an error wrapping ErrCorrupt, with the offset, for
	// damaged data, and ErrTrimmed if offset was trimmed.
	Read(offset int64, fn func(offset, next int64, record []byte) bool) error
}

// MachineFactory creates a shard's state machine. The store calls Restore before any other method.
type MachineFactory func(shard uint32, r Reader, j Journal) (Machine, error)

// Transport carries messages and snapshots to other processes. It may reorder, duplicate or drop
// messages.
type Transport interface {
	// Send queues a message without blocking. It may drop the message if the peer is down; raft
	// retries. Send must copy msg, because the caller reuses it.
	Send(to uint64, shard uint32, msg []byte)
	// SendSnapshot opens a stream and calls write to fill it. It returns nil only if the peer's
	// Receive did.
	SendSnapshot(ctx context.Context, to uint64, write func(io.Writer) error) error
}

// Batcher is a Transport whose Send may buffer messages until Flush. An engine calls Flush after
// all its shards have sent, so that each peer gets one write.
type Batcher interface{ Flush() }

// JournalAsker is a Transport that can query a peer's Store.JournalBase. Snapshots then omit the
// part of the journal that the peer already has.
type JournalAsker interface {
	AskJournal(ctx context.Context, to uint64, shard uint32) (size int64, sum uint32, err error)
}

// Proposal is a command and the callback for its result.
type Proposal struct {
	Command []byte // must not be modified until Done is called
	New     bool   // adds work; rejected with ErrDiskFull while space is low, so that existing work can finish
	Async   bool   // call Done once proposed, with an index but no outcome; the command may still be lost
	Ref     uint32 // copied to the Result, so that proposals can share one Done
	Done    func(Result)
}

func (p *Proposal) answer(r Result) {
	r.Ref = p.Ref
	p.Done(r)
}

// Result is the result of a Proposal. Done is called exactly once, from the shard's goroutine or
// from Propose. It must not block or call any store method except Propose.
type Result struct {
	Index   uint64 // index of the command's log entry; 0 if it was rejected
	Outcome []byte // returned by Apply; owned by the caller
	Err     error
	Ref     uint32 // Proposal.Ref
}

// Role is a replica's raft role.
type Role uint8

// Raft roles.
const (
	RoleFollower Role = iota
	RoleCandidate
	RoleLeader
)

func (r Role) String() string {
	switch r {
	case RoleLeader:
		return "leader"
	case RoleCandidate:
		return "candidate"
	default:
		return "follower"
	}
}

// ShardStatus describes one replica. Commit and Applied are current; other fields are at most one
// tick old.
type ShardStatus struct {
	Shard           uint32
	Term            uint64
	Leader          uint64 // 0 when none is known
	Role            Role
	Ready           bool // leads and has applied an entry of its own term
	Commit          uint64
	Applied         uint64
	FirstIndex      uint64
	LastIndex       uint64
	CheckpointIndex uint64
	Voters          []uint64
	Learners        []uint64
	Followers       []FollowerStatus // on the leader only
	JustElected     bool             // the leader may not have heard from its healthy followers yet
	JournalBytes    int64            // total bytes ever appended
	JournalStart    int64            // bytes trimmed
	QueuedCommands  int
	AgreedIndex     uint64   // last index at which the state matched a majority; 0 if none since startup
	Differ          []uint64 // replicas whose state differed from this one since startup
	DigestsEqual    uint64   // matching peer digests since startup
	Doubtful        bool     // the replica lost acknowledged entries and does not vote until it confirms that others have them

	statusTick uint64          // tick at which the status was built
	reach      appliedPosition // applied position at that tick
}

// FollowerStatus is the leader's view of another replica.
type FollowerStatus struct {
	RaftID   uint64
	Match    uint64 // last index known to be on its disk
	Active   bool   // heard from within two election timeouts
	Snapshot bool   // a snapshot is being sent to it
	KeepsUp  bool   // it has all entries that the leader had half an election timeout ago
}
