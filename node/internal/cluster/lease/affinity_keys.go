package lease

import (
	"slices"
	"sync"

	"github.com/quorate/quorate/sched"
)

const (
	// KeptAffinityKeys is the number of most recently used keys that a node is sure to remember. It
	// remembers at most twice as many.
	KeptAffinityKeys = 50_000
	// maxKeyOwners limits the agents remembered for a key whose tasks need different capabilities.
	maxKeyOwners = 3
	// maxFollowers limits the waiting tasks that move at once when their key changes its owner. Other
	// tasks move when their former owner is about to take them.
	maxFollowers = 32
)

// AffinityKey is a task's affinity key within its fleet.
type AffinityKey struct {
	Fleet string `json:"fleet"`
	Key   string `json:"key"`
}

// KeyOwners remembers which agents last served each affinity key. It is only a hint, and forgets the least
// recently used keys. The zero value is ready to use.
type KeyOwners struct {
	mu          sync.Mutex
	recent, old map[AffinityKey]*keyEntry // two generations; a lookup moves a key to the recent one
}

type keyEntry struct {
	owners  []string       // most recent first; never modified in place
	waiting []sched.Handle // the newest tasks that entered an owner's lane
}

// entry returns a key's entry. If there is none, it returns nil or, if create is set, a new one.
func (k *KeyOwners) entry(key AffinityKey, create bool) *keyEntry {
	e := k.recent[key]
	if e != nil {
		return e
	}
	if e = k.old[key]; e == nil && !create {
		return nil
	} else if e == nil {
		e = &keyEntry{}
	}
	if delete(k.old, key); k.recent == nil || len(k.recent) >= KeptAffinityKeys {
		k.old, k.recent = k.recent, map[AffinityKey]*keyEntry{}
	}
	k.recent[key] = e
	return e
}

// Of returns the agents that served a key, most recent first. The caller must not modify the result.
func (k *KeyOwners) Of(key AffinityKey) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.entry(key, false); e != nil {
		return e.owners
	}
	return nil
}

// Replace sets a key's owners if they still equal old. It returns the tasks that may be waiting for the
// former owners.
func (k *KeyOwners) Replace(key AffinityKey, old, owners []string) (waiting []sched.Handle, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.entry(key, true)
	if !slices.Equal(e.owners, old) {
		return nil, false
	}
	waiting, *e = e.waiting, keyEntry{owners: owners[:min(len(owners), maxKeyOwners)]}
	return waiting, true
}

// Waits records that a task waits for a key's owner.
func (k *KeyOwners) Waits(key AffinityKey, h sched.Handle) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.entry(key, false); e != nil {
		e.waiting = append(e.waiting[max(len(e.waiting)-maxFollowers+1, 0):], h)
	}
}

// Inherit returns the owners of a key after an agent has taken it over from the displaced one, which may be "".
// The other owners remain, because they serve capabilities that these two may lack.
func Inherit(owners []string, agent, displaced string) []string {
	next := append(make([]string, 0, len(owners)+1), agent)
	for _, a := range owners {
		if a != agent && a != displaced && len(next) < maxKeyOwners {
			next = append(next, a)
		}
	}
	return next
}
