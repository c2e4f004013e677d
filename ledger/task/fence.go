package task

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// prefixFence starts the row that holds the sum of a shard's [Fence] commands.
const prefixFence = 'S'

// Fence tells a task shard the cluster's generations; see ledger/shard/generations.go. The shard still replays the keys that
// it has. For a key that it lacks and does not own, it returns [shard.Moved] and changes nothing. Since format 4.
type Fence struct {
	Generations shard.Generations // since format 8, it may be empty

	// A shard inherits the doubts of its keys' former owners, or it would repeat a lost effect without verification.
	LostUntilMillis int64      // when their latest loss of history ended; 0: there was none
	LostKeys        [][16]byte // see store_lost_keys.go
}

// InFormat returns the fence after the commands that give an empty shard a ledger format.
func (c *Fence) InFormat(format uint8) []shard.Command {
	return []shard.Command{&shard.AuditFormat{Version: shard.AuditFormatNow}, &shard.Format{Version: format}, c}
}

// Fence returns the shard's generations, and the doubts that a new owner of its keys must inherit.
func (t *Tasks) Fence() Fence {
	marks := slices.SortedFunc(maps.Keys(t.lostKeys), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) })
	return Fence{t.generations, t.restoredAt, marks}
}

// Generations returns the generations of the shard's latest fence, if any.
func (t *Tasks) Generations() shard.Generations { return t.generations }

func (t *Tasks) fence(c *Fence) shard.Outcome {
	shared := min(len(c.Generations), len(t.generations))
	onlyDoubts := len(c.Generations) == 0 && t.journal.Rules >= shard.Format8
	if !c.Generations.Valid() && !onlyDoubts || !slices.Equal(c.Generations[:shared], t.generations[:shared]) {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("the shard counts %v do not continue %v", c.Generations, t.generations)}
	}
	if c.LostUntilMillis > t.restoredAt && len(t.losses) == 0 {
		t.restoredAt = c.LostUntilMillis
		t.adoptEarlierLoss()
	}
	known := len(c.Generations) == shared
	t.addFence(c)
	t.saveFence()
	if !known {
		t.journal.Write(&shard.Record{Verb: shard.VerbFence, Index: t.index, TimeMillis: t.now,
			Detail: fmt.Sprintf("new keys are divided among %d task shards", c.Generations.TaskShards())})
	}
	return shard.Outcome{Replayed: known}
}

func (t *Tasks) addFence(c *Fence) {
	if len(c.Generations) > len(t.generations) {
		t.generations = c.Generations
	}
	if t.lostKeys == nil {
		t.lostKeys = map[[16]byte]bool{}
	}
	for _, mark := range c.LostKeys {
		t.lostKeys[mark] = true
	}
}

func (t *Tasks) saveFence() { t.store.put(payloadKey{prefixFence}, new(t.Fence()).Append(nil)) }

// loadFence must follow loadLostKeys.
func (t *Tasks) loadFence() error {
	b, err := t.store.get(payloadKey{prefixFence})
	if b == nil || err != nil {
		return err
	}
	var c Fence
	r := wire.NewReader(b)
	wire.ReadHead(&r)
	c.read(&r)
	t.addFence(&c)
	return r.End()
}

// unfenceBeyond takes back the keys of the shards that a restored backup lacks.
func (t *Tasks) unfenceBeyond(shards uint32) {
	if kept := t.generations.Within(shards); len(kept) < len(t.generations) {
		t.generations = kept
		t.saveFence()
	}
}

// moved reports whether another shard must decide about a key that this one lacks.
func (t *Tasks) moved(fleet, key []byte) bool {
	return len(t.generations) > 1 && len(key) > 0 && t.nextOwner(fleet, key) != t.shard
}

func (t *Tasks) nextOwner(fleet, key []byte) uint32 {
	if shard.StaysWithFirstOwner(key) {
		return t.generations.FirstOwner(string(fleet), string(key))
	}
	hash := wire.KeyHash(fleet, key)
	return t.generations.NextOwner(t.shard, &hash)
}

// PassesOn reports whether the shard lacks a movable key and can never gain it. It is false after a read error.
func (t *Tasks) PassesOn(hash *[16]byte) bool {
	if t.generations.NextOwner(t.shard, hash) == t.shard {
		return false
	}
	if !t.keys.mayHave(hash) {
		return true
	}
	if _, found, err := t.peekKey(*hash); found || err != nil {
		return false
	}
	_, found, err := t.tombstoneRow(prefixTombstoneKey, *hash)
	return !found && err == nil
}

// forwardSpawn sends a Spawn that was in transit during a fence to the next owner of its key. The parent learns the
// child's ID only from the report, so the ID can still change.
func (t *Tasks) forwardSpawn(c Spawn) {
	var id *shard.TaskID
	var s *Spec
	task := mustRead(DecodeCommand(c.Task))
	switch task := task.(type) {
	case *Submit:
		id, s = &task.ID, &task.Spec
	case *Declare:
		id, s = &task.ID, &task.Spec
	}
	binary.BigEndian.PutUint16(id[:], uint16(t.nextOwner([]byte(s.Fleet), []byte(s.Key))))
	c.Task = task.Append(nil)
	t.outbox.send(id.Shard(), &c)
}
