package client

import (
	"crypto/rand"
	"errors"
	"net/http"

	"github.com/quorate/quorate/node/api"
)

// maxSpareKeys limits how often a task's key is replaced: once for each shard that a cluster can have.
const maxSpareKeys = 64

func newKey() string { return "auto-" + rand.Text() }

// generatedKeys tracks the idempotency keys that one call has generated. Such a key gives way to an [api.Error.SpareKey],
// but never after an attempt that may have stored its task.
type generatedKeys struct {
	specs     []api.TaskSpec
	spares    []uint8 // replacements left, by task; nil if no key was generated
	shardFull bool    // a replaceable key was rejected for lack of space
}

// generateKeys writes a key into each spec that has none.
func generateKeys(specs []api.TaskSpec) generatedKeys {
	g := generatedKeys{specs: specs}
	for i := range specs {
		if specs[i].IdempotencyKey != "" {
			continue
		}
		if g.spares == nil {
			g.spares = make([]uint8, len(specs))
		}
		specs[i].IdempotencyKey = newKey()
		g.spares[i] = maxSpareKeys
	}
	return g
}

// keepAll makes every key final.
func (g *generatedKeys) keepAll() { g.spares = nil }

// revise handles a failed attempt to submit task i, and reports whether it replaced the key.
func (g *generatedKeys) revise(i int, err error) bool {
	if g.spares == nil || g.spares[i] == 0 {
		return false
	}
	if mayBeDone(err) {
		g.spares[i] = 0
		return false
	}
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Status != http.StatusInsufficientStorage {
		return false
	}
	g.shardFull = true
	if e.SpareKey == "" {
		return false
	}
	g.specs[i].IdempotencyKey = e.SpareKey
	g.spares[i]--
	return true
}
