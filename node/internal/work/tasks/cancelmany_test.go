package tasks

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// A task is cancelled before its dependencies.
func TestWaves(t *testing.T) {
	id := func(i uint64) ledger.TaskID { return ledger.NewTaskID(1, 1000, i) }
	list := make([]ledger.Kin, 100)
	for i := range list {
		list[i].ID = id(uint64(i))
		for _, on := range []int{i / 2, i - 1, i - 1, i + 1000} { // includes a duplicate and a task outside the set
			if on >= 0 && on != i {
				list[i].After = append(list[i].After, id(uint64(on)))
			}
		}
	}
	at := map[ledger.TaskID]int{}
	for i, wave := range waves(list) {
		for _, x := range wave {
			at[x] = i + 1
		}
	}
	for _, k := range list {
		if at[k.ID] == 0 || slices.ContainsFunc(k.After, func(on ledger.TaskID) bool { return at[on] != 0 && at[on] <= at[k.ID] }) {
			t.Fatalf("%+v is in wave %d", k, at[k.ID])
		}
	}
}
