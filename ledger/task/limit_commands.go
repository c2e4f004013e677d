package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Bounds of a limit.
const (
	MaxLimitNameBytes    = 128 // for the name and the fleet, as for any resource
	MaxLimitKeyBytes     = 256
	MaxLimitCount        = 1_000_000 // for each figure of a LimitRule
	MaxLimitWindowMillis = 31 * 24 * 3600 * 1000
)

// LimitRule holds the figures of a limit. A zero figure restricts nothing, but the zero LimitRule
// means that the limit does not exist, and admits no task.
type LimitRule struct {
	Running, RunningEach uint32 // tasks that hold a slot, in total and per key
	Starts, StartsEach   uint32 // leases in any window, in total and per key
	WindowMillis         int64  // 0 unless Starts or StartsEach is set
	// Unfinished makes a task keep its slot from its first lease until it finishes. Since format 5.
	Unfinished bool `json:",omitempty"`
}

// limitUnfinished encodes LimitRule.Unfinished in a bit of Running that no uint32 has.
const limitUnfinished = 1 << 32

func (u LimitRule) valid() bool {
	return max(u.Running, u.RunningEach, u.Starts, u.StartsEach) <= MaxLimitCount && u.WindowMillis >= 0 &&
		u.WindowMillis <= MaxLimitWindowMillis && (u.WindowMillis == 0) == (u.Starts == 0 && u.StartsEach == 0)
}

// stricter reports whether u may refuse a task that old admitted.
func (u LimitRule) stricter(old LimitRule) bool {
	lower := func(now, was uint32) bool { return now != 0 && (was == 0 || now < was) }
	return u == LimitRule{} || lower(u.Running, old.Running) || lower(u.RunningEach, old.RunningEach) ||
		lower(u.Starts, old.Starts) || lower(u.StartsEach, old.StartsEach) || u.WindowMillis > old.WindowMillis || u.Unfinished && !old.Unfinished
}

func (u LimitRule) append(dst []byte) []byte {
	running := uint64(u.Running)
	if u.Unfinished {
		running |= limitUnfinished
	}
	dst = wire.AppendUint(dst, running)
	for _, n := range [...]uint32{u.RunningEach, u.Starts, u.StartsEach} {
		dst = wire.AppendUint(dst, uint64(n))
	}
	return wire.AppendInt(dst, u.WindowMillis)
}

func readLimitRule(r *wire.Reader) LimitRule {
	running := r.Uint()
	if running >= 2*limitUnfinished {
		r.Fail("unknown limit flags")
	}
	return LimitRule{uint32(running), r.Uint32(), r.Uint32(), r.Uint32(), r.Int(), running&limitUnfinished != 0}
}

// appendBoolPair appends one byte, which is that of wire.AppendBool(low) unless high is set.
func appendBoolPair(dst []byte, low, high bool) []byte {
	dst = wire.AppendBool(dst, low)
	if high {
		dst[len(dst)-1] |= 2
	}
	return dst
}

func readBoolPair(r *wire.Reader) (low, high bool) {
	b := r.U8()
	if b > 3 {
		r.Fail("unknown flags")
	}
	return b&1 != 0, b&2 != 0
}

// LimitName identifies a limit.
type LimitName struct{ Fleet, Name string }

func (n LimitName) valid() bool {
	return n.Fleet != "" && n.Name != "" && max(len(n.Fleet), len(n.Name)) <= MaxLimitNameBytes
}

const minLimitNameBytes = 2

func (n LimitName) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(dst, n.Fleet), n.Name)
}

func readLimitName(r *wire.Reader) LimitName { return LimitName{r.Str(), r.Str()} }

// LimitPut copies a limit's figures from the control shard to the limit's home shard. The outcome is
// [shard.NotDue] if the shard has already seen a later state of the control shard.
type LimitPut struct {
	LimitName
	Rule LimitRule // zero: the limit does not exist
	AsOf uint64    // number of audit records in the control shard when Rule was read
}

// LimitPhase is the progress that a [LimitUse] reports.
type LimitPhase uint8

// The phases.
const (
	LimitAsk       LimitPhase = iota + 1 // the task needs a slot and a start
	LimitAskResume                       // the task resumes after a suspension, and needs only a slot
	LimitHold                            // the task kept its slot through a restore
	LimitBegun                           // the task was leased
	LimitOver                            // the task may have been leased, and no longer needs the slot
	LimitUnused                          // the task was not leased, and no longer needs the slot
	limitPhaseEnd
)

// LimitUse is a [Letter] from a task's shard to the home shard of its limit.
//
//codec:text Key
type LimitUse struct {
	ID    shard.TaskID
	Round uint32 // see Slot.Round
	Phase LimitPhase

	// The remaining fields are set only up to phase LimitHold.
	LimitName
	Key      string
	Priority Priority
}

// LimitGrant is a [Letter] that gives a task its slot. If the task no longer needs the slot, its
// shard answers with a [LimitUse] that frees it.
type LimitGrant struct {
	ID     shard.TaskID
	Round  uint32
	Home   uint32 // the sending shard
	Revoke bool   // the limit became stricter: a task that is not leased yet must ask again
	Keep   bool   // see LimitRule.Unfinished
}

// Append implements Command.
func (c *LimitGrant) Append(dst []byte) []byte {
	dst = wire.AppendUint(append(wire.AppendHead(dst, kindLimitGrant), c.ID[:]...), uint64(c.Round))
	return appendBoolPair(wire.AppendUint(dst, uint64(c.Home)), c.Revoke, c.Keep)
}

func (c *LimitGrant) read(r *wire.Reader) {
	r.Fixed(c.ID[:])
	c.Round, c.Home = r.Uint32(), r.Uint32()
	c.Revoke, c.Keep = readBoolPair(r)
}

// LimitsDue grants the slots that the passage of time has freed. See [Tasks.LimitsDueMillis].
type LimitsDue struct{}

// LimitRecount is a [Letter] in which a restored home shard asks a shard for its [LimitHolders].
type LimitRecount struct{ Home uint32 }

// LimitHolders is the [Letter] that answers a [LimitRecount].
type LimitHolders struct {
	Shard uint32     // the sending shard
	Holds []LimitUse // with phase LimitHold
}
