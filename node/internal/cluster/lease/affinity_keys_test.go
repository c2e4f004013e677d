package lease

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/sched"
)

func TestKeyOwnersForgetUnusedKeys(t *testing.T) {
	var k KeyOwners
	key := func(i int) AffinityKey { return AffinityKey{"default", fmt.Sprint(i)} }
	const count = 3 * KeptAffinityKeys
	for i := range count {
		k.Replace(key(i), nil, []string{"a"})
		k.Of(key(0))
	}
	if n := len(k.recent) + len(k.old); n > 2*KeptAffinityKeys || k.Of(key(1)) != nil {
		t.Errorf("%d keys are kept", n)
	}
	if k.Of(key(0)) == nil || k.Of(key(count-KeptAffinityKeys+1)) == nil {
		t.Error("a recently used key was forgotten")
	}
}

func TestKeyOwnersReplace(t *testing.T) {
	var k KeyOwners
	key := AffinityKey{"default", "k"}
	k.Replace(key, nil, []string{"a", "b", "c"})
	for h := range sched.Handle(2 * maxFollowers) {
		k.Waits(key, h)
	}
	if _, ok := k.Replace(key, nil, []string{"late"}); ok {
		t.Error("a change that was based on stale owners succeeded")
	}
	old := k.Of(key)
	waiting, _ := k.Replace(key, old, Inherit(old, "d", "b"))
	if got := k.Of(key); !slices.Equal(got, []string{"d", "a", "c"}) || len(waiting) != maxFollowers || waiting[0] != maxFollowers {
		t.Errorf("owners %v, waiting %v", got, waiting)
	}
	if got := Inherit(old, "d", ""); !slices.Equal(got, []string{"d", "a", "b"}) {
		t.Errorf("owners %v", got)
	}
}
