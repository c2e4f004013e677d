package steps

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

var itemSuffix = regexp.MustCompile(`/[0-9]+$`)

// isItem reports whether a child is a map item of an SDK. SDKs send one request at a time, which the invariant needs.
func isItem(n *task.NewStep) bool { return n.Fingerprint != "" && itemSuffix.MatchString(n.Name) }

// placeItems sets the places of the new map items among the steps at the given indexes.
func (a *adoption) placeItems(ctx context.Context, steps []task.NewStep, at []int) error {
	var since int64
	a.Control.View(func(c *control.Control) { since = c.Format4Millis() })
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
