package ledgertest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/shard"
)

// MemCold is an in-memory checkpoint. It counts reads and can inject failures.
type MemCold struct {
	Keys []string // sorted
	Rows map[string][]byte
	Gets atomic.Int64
	Fail error
}

func NewMemCold() *MemCold { return &MemCold{Rows: map[string][]byte{}} }

func (c *MemCold) Get(key []byte) ([]byte, bool, error) {
	c.Gets.Add(1)
	v, ok := c.Rows[string(key)]
	return bytes.Clone(v), ok, c.Fail
}

func (c *MemCold) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	if c.Fail != nil {
		return c.Fail
	}
	for i := sort.SearchStrings(c.Keys, string(from)); i < len(c.Keys) && (to == nil || c.Keys[i] < string(to)); i++ {
		v := bytes.Clone(c.Rows[c.Keys[i]]) // overwritten after use, as a store may do
		ok := fn([]byte(c.Keys[i]), v)
		for k := range v {
			v[k] = 0xee
		}
		if !ok {
			return nil
		}
	}
	return nil
}

// Write simulates the store's write between Freeze and Thaw.
func (c *MemCold) Write(puts []shard.KV, deletes [][]byte) {
	for _, kv := range puts {
		c.Rows[string(kv.Key)] = bytes.Clone(kv.Value)
	}
	for _, k := range deletes {
		delete(c.Rows, string(k))
	}
	c.Keys = c.Keys[:0]
	for k := range c.Rows {
		c.Keys = append(c.Keys, k)
	}
	slices.Sort(c.Keys)
}

// UniqueKeys fails when a key is written twice or both written and deleted.
func UniqueKeys(puts []shard.KV, deletes [][]byte) error {
	seen := map[string]bool{}
	for _, kv := range puts {
		deletes = append(deletes, kv.Key)
	}
	for _, k := range deletes {
		if seen[string(k)] {
			return fmt.Errorf("key %q twice in one Freeze", k)
		}
		seen[string(k)] = true
	}
	return nil
}

var ErrDisk = errors.New("disk on fire")
