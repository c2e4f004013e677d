package bench

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
)

// killWatch measures, for each shard whose leader was killed, the time from just before the SIGKILL to the
// first completion. It ignores completions requested before the kill, which may already have been
// committed.
type killWatch struct {
	at      atomic.Int64 // kill time in nanoseconds on the measurement's clock; 0 if none
	waiting atomic.Int64 // number of shards that have had no completion since the kill
	mu      struct {
		sync.Mutex
		node  string
		first map[uint32]int64 // milliseconds from the kill to the first completion, or noCompletion
	}
}

// noCompletion marks a shard that has had no completion since the kill.
const noCompletion = -1

// killLeader kills the node that leads most task shards.
func (m *measurement) killLeader(ctx context.Context) error {
	leaders, err := m.cluster.Leaders(ctx)
	if err != nil {
		return err
	}
	led := map[string][]uint32{}
	for shard, id := range leaders {
		if shard != 0 { // the control shard has no tasks
			led[id] = append(led[id], shard)
		}
	}
	var victim string
	for _, id := range slices.Sorted(maps.Keys(led)) {
		if victim == "" || len(led[id]) > len(led[victim]) {
			victim = id
		}
	}
	node := m.cluster.Node(victim)
	if node == nil {
		return fmt.Errorf("bench: leader %q is not a node of the cluster", victim)
	}
	m.kill.begin(victim, led[victim], m.Since())
	node.Kill()
	return nil
}

func (k *killWatch) begin(node string, shards []uint32, at time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.node, k.mu.first = node, map[uint32]int64{}
	for _, s := range shards {
		k.mu.first[s] = noCompletion
	}
	k.waiting.Store(int64(len(shards)))
	k.at.Store(int64(at))
}

// completed records that a task completed. began is the request's time, and now is the acknowledgement's.
func (k *killWatch) completed(id string, began, now time.Duration) {
	at := time.Duration(k.at.Load())
	if at == 0 || began < at || k.waiting.Load() == 0 {
		return
	}
	t, err := ledger.ParseTaskID(id)
	if err != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.first[t.Shard()] == noCompletion {
		k.mu.first[t.Shard()] = (now - at).Milliseconds()
		k.waiting.Add(-1)
	}
}

// KillReport holds the failover time of a killed leader's shards.
type KillReport struct {
	Node string `json:"node"`
	// FirstMillis maps each shard to the time from the SIGKILL to the first completion requested
	// after it, or to -1 if there was none.
	FirstMillis map[uint32]int64 `json:"first_completion_ms"`
	WorstMillis int64            `json:"worst_ms"` // -1 if any shard had no completion
}

func (k *killWatch) report() *KillReport {
	if k.at.Load() == 0 {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	r := &KillReport{Node: k.mu.node, FirstMillis: maps.Clone(k.mu.first)}
	for _, ms := range r.FirstMillis {
		r.WorstMillis = max(r.WorstMillis, ms)
	}
	if k.waiting.Load() > 0 {
		r.WorstMillis = noCompletion
	}
	return r
}
