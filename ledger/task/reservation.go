package task

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Reservation is an agent's time-limited lock on files in a repository, or on a name. It is either
// held or queued.
type Reservation struct {
	ID         shard.TaskID // built like a task ID, so it identifies the shard
	Fleet      string
	Repository string // empty: Things holds a single name
	Things     []Thing
	Tree       string // working tree; empty: conflicts with every tree
	Shared     bool   // compatible with other shared reservations
	Strict     bool   // also conflicts across working trees
	Across     bool   // also conflicts with other fleets' reservations that set Across
	Agent      string
	Task       shard.TaskID // released when this task finishes; zero: none
	Session    string
	Reason     string
	Millis     int64  // duration, from the grant or the last renewal
	Trust      uint32 // in thousandths; orders simultaneous requests

	// Block names the part of a workflow that the reservation protects. If it is set, the owner is Task, and Agent is
	// only the last agent that ran it. Since format 5.
	Block        string `json:",omitempty"`
	Continuation uint64 `json:",omitempty"` // with Block: how often Task had continued
	StepSeq      uint32 `json:",omitempty"` // with Block: the latest change of Task's steps at the first request

	Epoch       uint64 // fencing token, increasing within the shard; 0: queued
	AskedMillis int64
	HeldMillis  int64 // grant time; 0: queued
	EndMillis   int64
	Place       uint64 // arrival order; the final tie-breaker

	Lent  bool `json:",omitempty"` // a descendant of Task uses it; see [LendReservation]. Since format 6
	loans loans
}

// Thing is a reserved file path, glob pattern or name.
type Thing struct {
	Name string // as the caller wrote it
	Key  string // normalized for comparison; see Overlap
}

// Held reports whether the reservation has been granted.
func (r *Reservation) Held() bool { return r.Epoch != 0 }

// Reservation limits.
const (
	MaxThings       = 256     // paths per reservation
	MaxPatterns     = 16      // paths with wildcards per reservation
	MaxReservations = 1 << 14 // held or queued, per shard
	maxHoldMillis   = 366 * 24 * 3600 * 1000
	MaxEnded        = 1 << 10 // reservations or messages removed per command
)

// conflicts reports whether two reservations conflict, ignoring their working trees.
func (r *Reservation) conflicts(o *Reservation) bool {
	if r.Shared && o.Shared || r.sameOwner(o) || r.Fleet != o.Fleet && !(r.Across && o.Across) {
		return false
	}
	if r.borrows(o) || o.borrows(r) {
		return false
	}
	for i := range r.Things {
		for k := range o.Things {
			if a, b := r.Things[i].Key, o.Things[k].Key; a == b || r.Repository != "" && Overlap(a, b) {
				return true
			}
		}
	}
	return false
}

// sameOwner reports whether two reservations have the same owner: the same agent and, if both name a
// task, the same task. A block belongs to its task under any agent. An owner never waits for itself.
func (r *Reservation) sameOwner(o *Reservation) bool {
	if r.Task == o.Task && (r.Block != "" || o.Block != "") {
		return true
	}
	return r.Agent == o.Agent && (r.Task == o.Task || r.Task.IsZero() || o.Task.IsZero())
}

// inSeparateTrees reports whether two reservations can coexist because they are in different working trees.
func (r *Reservation) inSeparateTrees(o *Reservation) bool {
	return r.Tree != "" && o.Tree != "" && r.Tree != o.Tree && !r.Strict && !o.Strict
}

// blocks reports whether o must wait for r.
func (r *Reservation) blocks(o *Reservation) bool {
	return (r.Held() || r.before(o)) && !r.inSeparateTrees(o) && r.conflicts(o)
}

// before defines the queue order: earlier requests first, then higher trust.
func (r *Reservation) before(o *Reservation) bool { return r.compare(o) < 0 }

// same reports whether r and o are the same request.
func (r *Reservation) same(o *Reservation) bool {
	sameBlock := r.Block == o.Block && r.Continuation == o.Continuation
	sameRequester := sameBlock && (r.Block != "" || r.Agent == o.Agent)
	return r.Fleet == o.Fleet && sameRequester && r.Task == o.Task && r.Shared == o.Shared && r.Tree == o.Tree && r.Session == o.Session &&
		slices.EqualFunc(r.Things, o.Things, func(a, b Thing) bool { return a.Key == b.Key })
}

func (r *Reservation) compare(o *Reservation) int {
	return cmp.Or(cmp.Compare(r.AskedMillis, o.AskedMillis), cmp.Compare(o.Trust, r.Trust), cmp.Compare(r.Place, o.Place))
}

// validate returns a validation error that does not depend on ledger state, or "".
func (r *Reservation) validate(shard uint32) string {
	patterns := 0
	for i := range r.Things {
		x := &r.Things[i]
		if x.Name == "" || x.Key == "" || max(len(x.Name), len(x.Key)) > wire.MaxNameBytes {
			return "a path or name is missing or too long"
		}
		if strings.ContainsAny(x.Key, "*?") {
			patterns++
		}
	}
	switch {
	case r.ID.Shard() != shard:
		return "the reservation ID belongs to another shard"
	case r.Fleet == "" || r.Agent == "":
		return "fleet or agent is missing"
	case max(len(r.Fleet), len(r.Repository), len(r.Tree), len(r.Agent), len(r.Session)) > wire.MaxNameBytes || len(r.Reason) > wire.MaxErrorBytes:
		return "a name or the reason is too long"
	case len(r.Block) > wire.MaxNameBytes || r.Block != "" && r.Task.IsZero():
		return "the block is too long, or has no task"
	case len(r.Things) == 0 || len(r.Things) > MaxThings || r.Repository == "" && len(r.Things) > 1:
		return "a reservation requires either one name or a list of paths within the limit"
	case r.Repository != "" && patterns > MaxPatterns:
		return "too many paths have wildcards"
	case r.Millis <= 0 || r.Millis > maxHoldMillis:
		return "the duration is not positive or exceeds the limit"
	}
	return ""
}

// Reserve requests a reservation, which is either granted immediately or queued. Repeating a
// request extends the existing reservation. The ledger sets Epoch and the later fields of
// [Reservation], so they are not encoded.
type Reserve struct {
	Reservation
	Now bool // fail instead of queueing
}

// Append implements Command.
func (c *Reserve) Append(dst []byte) []byte {
	return wire.AppendBool(c.Reservation.appendRequest(wire.AppendHead(dst, kindReserve)), c.Now)
}

func (c *Reserve) read(r *wire.Reader) {
	c.readRequest(r)
	c.Now = r.Bool()
}

// Prolong extends a held or queued reservation to Millis from now.
type Prolong struct {
	ID     shard.TaskID
	Millis int64
}

// Unreserve releases reservations.
//
//codec:text Reason
type Unreserve struct {
	IDs    []shard.TaskID // at most 1,024
	By     string
	Reason string
}

// ReservationsDue releases up to 1,024 expired reservations. The shard leader proposes it.
type ReservationsDue struct{}

const (
	reservationShared = 1 << iota
	reservationStrict
	reservationTask // a 16-byte task ID is present
	reservationAcross
	reservationBlock // the block and the continuation follow the task
	reservationEnd
)

// appendRequest appends the request fields: ID (16 bytes), flags u8, fleet, repository, tree, agent,
// session, reason, optional task (16 bytes), duration, trust, and each Thing's name and key. A key
// equal to its name is encoded as empty.
func (x *Reservation) appendRequest(dst []byte) []byte {
	var flags uint8
	for i, on := range []bool{x.Shared, x.Strict, !x.Task.IsZero(), x.Across, x.Block != ""} {
		if on {
			flags |= 1 << i
		}
	}
	dst = append(append(dst, x.ID[:]...), flags)
	for _, s := range [...]string{x.Fleet, x.Repository, x.Tree, x.Agent, x.Session, x.Reason} {
		dst = wire.AppendString(dst, s)
	}
	if !x.Task.IsZero() {
		dst = append(dst, x.Task[:]...)
	}
	if x.Block != "" {
		dst = wire.AppendUint(wire.AppendString(dst, x.Block), x.Continuation)
		dst = wire.AppendUint(dst, uint64(x.StepSeq))
	}
	dst = wire.AppendUint(wire.AppendUint(wire.AppendInt(dst, x.Millis), uint64(x.Trust)), uint64(len(x.Things)))
	for i := range x.Things {
		key := x.Things[i].Key
		if key == x.Things[i].Name {
			key = ""
		}
		dst = wire.AppendString(wire.AppendString(dst, x.Things[i].Name), key)
	}
	return dst
}

func (x *Reservation) readRequest(r *wire.Reader) {
	r.Fixed(x.ID[:])
	flags := r.U8()
	if flags >= reservationEnd {
		r.Fail("unknown reservation flags")
	}
	x.Shared, x.Strict, x.Across = flags&reservationShared != 0, flags&reservationStrict != 0, flags&reservationAcross != 0
	for _, s := range [...]*string{&x.Fleet, &x.Repository, &x.Tree, &x.Agent, &x.Session} {
		*s = r.Str()
	}
	x.Reason = r.Text()
	if flags&reservationTask != 0 {
		if r.Fixed(x.Task[:]); x.Task.IsZero() {
			r.Fail("empty task")
		}
	}
	if flags&reservationBlock != 0 {
		x.Block = r.Text()
		x.Continuation = r.Uint()
		x.StepSeq = r.Uint32()
		if x.Block == "" {
			r.Fail("empty block")
		}
	}
	x.Millis, x.Trust = r.Int(), r.Uint32()
	if n := r.Count(2); n > 0 {
		x.Things = make([]Thing, n)
	}
	for i := range x.Things {
		t := &x.Things[i]
		t.Name, t.Key = r.Str(), r.Str()
		if t.Key == t.Name && t.Key != "" {
			r.Fail("the key repeats the name")
		} else if t.Key == "" {
			t.Key = t.Name
		}
	}
}

// UnreserveAsOf releases a reservation unless it was requested or transferred after log index AsOf.
//
//codec:text Reason
type UnreserveAsOf struct {
	ID         shard.TaskID
	AsOf       uint64
	Epoch      uint64 // if not 0, the reservation must also have this epoch
	By, Reason string
}

// PassReservations transfers a task's reservations to the receiver of a handoff. Held reservations
// stay held with a higher epoch, and queued ones keep their position. If the sender holds a
// conflicting reservation of its own, the receiver's is queued instead.
//
// In the task's shard, [HandoffAccept] does the transfer. For other shards, a node that observes
// the handoff proposes this command. The sender keeps the reservations until then.
type PassReservations struct {
	Task     shard.TaskID
	From, To string
	Millis   int64 // minimum remaining duration
}
