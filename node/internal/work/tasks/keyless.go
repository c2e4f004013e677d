package tasks

import (
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
)

// A task without an idempotency key, affinity or parent can live in any shard, so it avoids those that cannot take it.

// avoidFullFor is how long a shard gets no such tasks after it has rejected one for lack of space.
const avoidFullFor = time.Second

// fullShards holds the time of each shard's latest such rejection.
type fullShards [1 + ledger.MaxTaskShards]atomic.Pointer[time.Time]

func (n *Tasks) markFull(shard uint32) { n.full[shard].Store(new(time.Now())) }

func (n *Tasks) takesTasks(shard uint32) bool {
	at := n.full[shard].Load()
	return (at == nil || time.Since(*at) >= avoidFullFor) && n.HasLeader(shard)
}

// anyShard picks a shard for tasks without an idempotency key. It is called once per request, so
// that a batch stays in one log entry. It prefers a shard with space, and then one with a leader.
func (n *Tasks) anyShard() uint32 {
	count := uint64(n.OpenTaskShards())
	turn := n.nextShard.Add(1)
	for _, suits := range []func(uint32) bool{n.takesTasks, n.HasLeader} {
		for skipped := range count {
			if shard := 1 + uint32((turn+skipped)%count); count == 1 || suits(shard) {
				n.nextShard.Add(skipped) // or this shard would get the skipped turns too
				return shard
			}
		}
	}
	return 1 + uint32(turn%count)
}
