package shard

import (
	"math/bits"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// A cluster grows by adding empty task shards. No task moves, because its ID and its audit records name its shard.
// Only new idempotency keys go elsewhere. Each shard deduplicates its own keys, so a key has a path of owners, and a
// request stops at the first one that has the key or still owns it. Invariants:
//
//   - At most one shard may create a key, and only after all its former owners are fenced and lack it.
//   - A fenced shard never gains a key that it no longer owns. Any fenced replica can therefore prove that a key is
//     absent, however far it lags. Silence proves nothing.
//   - The home of a name never changes.

// MaxTaskShards limits the task shards of a cluster.
const MaxTaskShards = 64

// Generations lists the numbers of task shards that a cluster has had, starting with the founding one. Each is the
// previous one times a power of two. A value is immutable.
type Generations []uint32

// TaskShards returns the latest number, or 0 if there is none.
func (g Generations) TaskShards() uint32 {
	if len(g) == 0 {
		return 0
	}
	return g[len(g)-1]
}

// Within returns the generations that fit into a number of shards, which includes the control shard.
func (g Generations) Within(shards uint32) Generations {
	for len(g) > 0 && g.TaskShards() >= shards {
		g = g[:len(g)-1]
	}
	return g
}

// Valid reports whether g describes a cluster that has grown within the limits.
func (g Generations) Valid() bool {
	for i := 1; i < len(g); i++ {
		if g[i-1] == 0 || g[i] <= g[i-1] || g[i]%g[i-1] != 0 || bits.OnesCount32(g[i]/g[i-1]) != 1 {
			return false
		}
	}
	return len(g) > 1 && g.TaskShards() <= MaxTaskShards
}

// HashShard maps a fleet's name or key to one of the first taskShards task shards. The function must never change.
func HashShard(fleet, name string, taskShards uint32) uint32 {
	h := wire.FNV64a(wire.FNV64a(wire.FNVOffset, fleet)*wire.FNVPrime, name) // hashes fleet, a zero byte, then name
	return 1 + uint32(h%uint64(taskShards))
}

// FirstOwner returns the founding shard at which a key's path starts. A key that is the ID of a task in a founding
// shard belongs to that shard. The keys of one scope share a shard, so that a link's copies share one queue.
func (g Generations) FirstOwner(fleet, key string) uint32 {
	if shard, ok := KeyShard(key); ok && shard != ControlShard && shard <= g[0] {
		return shard
	}
	if hasKeyScope(key) {
		key = key[:keyScopeBytes]
	}
	return HashShard(fleet, key, g[0])
}

// ScheduleKeyPrefix starts the keys of a schedule's tasks, which are created in the shard of its cursor.
const ScheduleKeyPrefix = "schedule:"

// StaysWithFirstOwner reports whether a key's path has only one owner.
func StaysWithFirstOwner[T string | []byte](key T) bool {
	_, isID := wire.ParseID(key)
	return isID || hasKeyScope(key) || len(key) >= len(ScheduleKeyPrefix) && string(key[:len(ScheduleKeyPrefix)]) == ScheduleKeyPrefix
}

// MovableKey returns the hash that determines a key's later owners, and whether it can have any.
func MovableKey(fleet, key string) (hash [16]byte, ok bool) {
	return wire.KeyHash([]byte(fleet), []byte(key)), !StaysWithFirstOwner(key)
}

// pathBits returns the bits from which each generation takes a digit, lowest first. They combine both halves of the
// hash, so that each half stays uniform within a shard for its filters and tables.
func pathBits(hash *[16]byte) uint32 { return uint32(hash[7] ^ hash[15]) }

// NextOwner returns the owner of a movable key that follows shard, or shard if that is the last one.
func (g Generations) NextOwner(shard uint32, hash *[16]byte) uint32 {
	digits := pathBits(hash)
	for i := 1; i < len(g); i++ {
		base := g[i] / g[i-1]
		if d := digits % base; d != 0 && shard <= g[i-1] {
			return shard + d*g[i-1]
		}
		digits /= base
	}
	return shard
}

// AlwaysOwns reports whether a movable key's path ends at shard, however the cluster grows from now on.
func (g Generations) AlwaysOwns(shard uint32, fleet, key string) bool {
	if g.FirstOwner(fleet, key) != 1+(shard-1)%g[0] {
		return false
	}
	hash, _ := MovableKey(fleet, key)
	return pathBits(&hash) == (shard-1)/g[0]
}
