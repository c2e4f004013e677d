package lineage

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

type noRows struct{}

func (noRows) Get([]byte) ([]byte, bool, error)                 { return nil, false, nil }
func (noRows) Scan(_, _ []byte, _ func(_, _ []byte) bool) error { return nil }

func TestSalvageRepeatsTheFence(t *testing.T) {
	shard := ledger.NewTasks(1, noRows{}, func([]byte) {})
	for _, c := range (Salvage{ClusterID: [16]byte{1}, Shard: 1, Shards: 5, Generations: ledger.Generations{1, 4}}).Commands() {
		shard.Apply(ledger.At{Index: 1, Term: 2, TimeMillis: 1}, c, nil)
	}
	if shard.Generations().TaskShards() != 4 || len(shard.Losses()) != 1 {
		t.Errorf("generations %v, losses %v", shard.Generations(), shard.Losses())
	}
}
