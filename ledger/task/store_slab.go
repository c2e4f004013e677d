package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// entry is an in-memory task. It is either unfinished, or finished and not yet checkpointed.
type entry struct {
	id      shard.TaskID
	key     [16]byte // hash of fleet and idempotency key; zero: none
	request [32]byte
	class   *class
	spec    []byte        // canonical encoding; never modified in place, so readers may retain it
	result  []byte        // never modified in place
	stored  *storedFields // nil if no field is in the payload store
	err     string
	agent   string         // agent of the last attempt, or holder of the replicated lease
	x       *Txn           // nil for a plain task
	steps   *stepSet       // nil unless the task has steps, or is a step of another task
	verdict *ResultVerdict // nil unless the result was judged; never modified in place
	patch   *string        // the output patch of result; nil: none

	epoch                               uint64
	created, updated, completed         int64
	notBefore, ready, deadline, leaseMs int64

	attempts   uint32
	era        uint32 // era of the idempotency key row
	state      shard.State
	priority   Priority
	guarantee  shard.Guarantee
	ended      ending
	cause      storedCause
	summarized status // as counted in Tasks.summaries
	flags      entryFlags
	listed     uint32 // Tasks.freeze: dirty; Tasks.freeze-1: frozen but not encoded; 0: clean
	waiting    uint32 // bytes counted in Tasks.waiting; 0: not counted
	counted    int64  // bytes counted in Tasks.stored
}

// ending records how the last attempt ended, to distinguish a duplicate request from a stale one.
// The values are part of the row encoding.
type ending uint8

const (
	endNone ending = iota
	endCompleted
	endFailed
	endExpired
	endSettled  // ended by someone other than the holder
	endErased   // the payloads were erased
	endReleased // given back by the holder; since format 3
	endPruned   // only in the tombstone of a pruned task; since format 4
	endingEnd
)

type entryFlags uint16

const (
	flagOpenRow         entryFlags = 1 << iota // has a prefixOpen row, checkpointed or frozen
	flagEndedRow                               // has a prefixEnded row
	flagKeyRow                                 // has an idempotency key row
	flagUnused                                 // the slot is free
	flagEvicted                                // hidden; the next checkpoint deletes its rows
	flagRelated                                // see specView.related
	flagPacked                                 // spec and result share an allocation with other tasks
	flagSessionGap                             // see MarkSessionGap
	flagRemoteDependent                        // see Task.RemoteDependent
	flagFormat9                                // created under format 9 or later; see step_undo_key.go

	storedFlags = flagSessionGap | flagRemoteDependent | flagFormat9 // these are part of the task's row
)

const (
	slabChunkBits = 8
	slabChunk     = 1 << slabChunkBits
)

// slab stores entries at stable indexes. Index 0 is unused, because it marks an empty table slot.
type slab struct {
	chunks []*[slabChunk]entry
	free   []uint32
	used   int
	bytes  int // total spec size of the entries in use
}

func (s *slab) at(i uint32) *entry { return &s.chunks[i>>slabChunkBits][i%slabChunk] }

// take allocates a zeroed entry and returns its index.
func (s *slab) take() (uint32, *entry) {
	if len(s.free) == 0 {
		first := uint32(len(s.chunks)) << slabChunkBits
		s.chunks = append(s.chunks, new([slabChunk]entry))
		for i := slabChunk - 1; i >= 0; i-- { // allocate the lowest index first
			if p := first + uint32(i); p != 0 {
				s.free = append(s.free, p)
			}
		}
	}
	i := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	s.used++
	e := s.at(i)
	e.flags = 0
	return i, e
}

func (s *slab) put(i uint32) {
	s.bytes -= len(s.at(i).spec)
	*s.at(i) = entry{flags: flagUnused}
	s.free = append(s.free, i)
	s.used--
}

// setSpec replaces the spec of an entry in the slab, and keeps the count of bytes exact. spec must never be modified.
// A tombstone is not in the slab, so its spec is assigned directly.
func (s *slab) setSpec(e *entry, spec []byte) {
	s.bytes += len(spec) - len(e.spec)
	e.spec = spec
}

// byteArena is an arena that stores the byte strings of dozens of tasks in one allocation. Most tasks
// finish within seconds and are freed together. encode copies out the tasks that are still
// unfinished at a checkpoint, so they do not keep the arena alive.
type byteArena struct {
	room []byte
	lent bool // see Tasks.KeepCommands
}

const packBytes = 16 << 10

// keep returns the contents of b in memory that will not be modified.
func (p *byteArena) keep(b []byte) []byte {
	if len(b) > packBytes/8 && p.lent {
		return b[:len(b):len(b)]
	}
	if len(b) == 0 || len(b) > packBytes/8 {
		return wire.Clone(b)
	}
	if cap(p.room)-len(p.room) < len(b) {
		p.room = make([]byte, 0, packBytes)
	}
	at := len(p.room)
	p.room = append(p.room, b...)
	return p.room[at:len(p.room):len(p.room)]
}

// keepSpec stores the spec of a new task. Behind a backlog, the task is likely to outlast a checkpoint, which would
// copy the spec out of the arena again.
func (t *Tasks) keepSpec(e *entry, spec []byte) {
	if t.stubs.count > 0 && len(spec) <= packBytes/8 {
		e.spec = wire.Clone(spec)
		return
	}
	e.spec = t.pack.keep(spec)
	e.flags |= flagPacked
}

// names interns strings and classes. On a collision, the newer value wins.
type names struct {
	wire.Interner
	classes [1 << classBits]*class
}

const classBits = 10

// class holds the strings shared by all tasks with the same fleet and capability.
type class struct {
	fleet, action, target string
	capability            string
	text                  []byte // fleet and capability, encoded as in a record
}

func (n *names) class(fleet, action, target []byte) *class {
	h := wire.HashBytes(wire.HashBytes(wire.HashBytes(0, fleet), action), target)
	c := &n.classes[h>>(64-classBits)]
	if x := *c; x == nil || x.fleet != string(fleet) || x.action != string(action) || x.target != string(target) {
		x = &class{fleet: n.Intern(fleet), action: n.Intern(action), target: n.Intern(target),
			capability: string(action) + ":" + string(target)}
		x.text = wire.AppendString(wire.AppendString(nil, x.fleet), x.capability)
		*c = x
	}
	return *c
}
