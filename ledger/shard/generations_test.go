package shard

import (
	"fmt"
	"testing"
)

func lastOwner(g Generations, key string) uint32 {
	hash, _ := MovableKey("f", key)
	shard := g.FirstOwner("f", key)
	for range g {
		shard = g.NextOwner(shard, &hash)
	}
	return shard
}

func TestGrowthDividesKeysEvenly(t *testing.T) {
	g, counts := Generations{3, 6, 24}, map[uint32]int{}
	for i := range 24_000 {
		key := fmt.Sprint("k", i)
		was, is := lastOwner(g[:2], key), lastOwner(g, key)
		counts[is]++
		if (is-1)%6+1 != was || is != lastOwner(Generations{3, 24}, key) || g.AlwaysOwns(was, "f", key) && is != was {
			t.Fatalf("key %s went from shard %d to %d", key, was, is)
		}
	}
	for shard := uint32(1); shard <= 24; shard++ {
		if n := counts[shard]; n < 880 || n > 1120 {
			t.Errorf("shard %d owns %d of 24,000 keys", shard, n)
		}
	}
}
