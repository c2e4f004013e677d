package steps

// After a restore, a verifier recognizes a lost effect only by its key, so the repeated run must derive the same one.
// The key is a hash of the places that lead to the effect. A step's place is its name, which survives a recomputed input.
// But the name of a map's item is only a position in a list that may be computed again, so its place is its request.
//
// Invariant: no two live children of a task have the same place. An item whose request is not unique keeps its name.

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/quorate/quorate/ledger"
)

var itemSuffix = regexp.MustCompile(`/[0-9]+$`)

// isItem reports whether a child is a map item of an SDK. SDKs send one request at a time, which the invariant needs.
func isItem(n *ledger.NewStep) bool { return n.Fingerprint != "" && itemSuffix.MatchString(n.Name) }

// placeItems sets the places of the new map items among the steps at the given indexes.
func (a *adoption) placeItems(ctx context.Context, steps []ledger.NewStep, at []int) error {
	var since int64
	a.Control.View(func(c *ledger.Control) { since = c.Format4Millis() })
	mayPredate := since == 0 || a.rootMillis < since // its lost history may have used the names
	if mayPredate || !slices.ContainsFunc(at, func(i int) bool { return isItem(&steps[i]) }) {
		return nil
	}
	rows, _, err := a.childrenOf(ctx, a.by.ID)
	if err != nil {
		return err
	}
	used := map[[32]byte]bool{}
	for _, row := range rows {
		used[[32]byte(row.Request)] = true
	}
	for _, i := range at {
		if n := &steps[i]; isItem(n) && !used[n.Request] {
			used[n.Request], n.Place = true, fmt.Sprintf("\x00%x", n.Request[:16])
		}
	}
	return nil
}
