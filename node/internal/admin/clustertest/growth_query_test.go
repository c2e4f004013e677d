//go:build integration

package clustertest_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// pagedList follows the cursor of a list while tasks arrive.
type pagedList struct {
	filter api.TaskFilter
	want   []string // the tasks that existed before its first page
	listed map[string]bool
	ended  bool
}

func (b keyBook) beginLists() (lists []*pagedList) {
	for _, f := range []api.TaskFilter{{Action: "x"}, {Search: "x:y"}, {Newest: true}} { // each has its own kind of cursor
		lists = append(lists, &pagedList{filter: f, want: slices.Collect(maps.Values(b)), listed: map[string]bool{}})
	}
	return lists
}

func (l *pagedList) next(t *testing.T, n *nodetest.Node, limit int) {
	t.Helper()
	if l.ended {
		return
	}
	l.filter.Limit = limit
	page, err := n.Tasks(t.Context(), l.filter)
	if err != nil {
		t.Fatalf("%s, %+v: %v", n.ID, l.filter, err)
	}
	for _, task := range page.Tasks {
		if l.listed[task.TaskID] {
			t.Fatalf("%+v lists %s twice", l.filter, task.TaskID)
		}
		l.listed[task.TaskID] = true
	}
	l.filter.Cursor = page.NextCursor
	l.ended = page.NextCursor == ""
	if l.ended && slices.ContainsFunc(l.want, func(id string) bool { return !l.listed[id] }) {
		t.Fatalf("%+v lists %v, want all of %v", l.filter, l.listed, l.want)
	}
}

// checkQueries compares a node's counts, whole lists and searches for some keys with the book.
func (b keyBook) checkQueries(t *testing.T, n *nodetest.Node, keys ...string) {
	t.Helper()
	for _, groupBy := range []string{"", api.GroupByCause} {
		if got, err := n.CountTasks(t.Context(), api.TaskCountRequest{GroupBy: groupBy}); !got.Exact || got.Count != len(b) {
			t.Fatalf("%s counts %+v, %v; want exactly %d", n.ID, got, err, len(b))
		}
	}
	for _, l := range b.beginLists() {
		l.next(t, n, api.MaxPage)
	}
	for _, key := range keys {
		if page, err := n.Tasks(t.Context(), api.TaskFilter{Key: key}); len(page.Tasks) != 1 || page.Tasks[0].TaskID != b[key] {
			t.Fatalf("%s finds %+v, %v by the key %s; want %s", n.ID, page.Tasks, err, key, b[key])
		}
	}
}

// Lists begin in every step of two generations, and continue through other nodes in the later steps.
func TestQueriesDuringGrowth(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.ExpectCode("", limitGrowth(c, 2))
		book := keyBook{}
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("old", 40)))
		joinNodes(c, 3)
		var lists []*pagedList
		round := 0
		for _, target := range []uint32{2, 8} {
			c.ExpectCode("", limitGrowth(c, int(target)))
			awaitGrowth(c, target, ledger.GrowthPlace)
			rounds := map[ledger.GrowthStep]int{}
			c.Eventually("the end of the growth", func() error {
				round++
				n := c.Nodes[round%len(c.Nodes)]
				step := n.Router().Growth().Step
				rounds[step]++
				if rounds[step] == 1 {
					lists = append(lists, book.beginLists()...)
				}
				specs := keyedSpecs(fmt.Sprint(round), 2)
				c.ExpectCode("", book.submit(t, c.Admin, specs))
				book.checkQueries(t, n, fmt.Sprint("old-", round%40), specs[0].IdempotencyKey)
				for _, l := range lists {
					l.next(t, n, 1)
				}
				if rounds[ledger.GrowthOpen] < len(c.Nodes) {
					return fmt.Errorf("rounds by step: %v", rounds)
				}
				return nil
			})
			t.Logf("rounds by step toward %d shards: %v", target, rounds)
		}
		for _, l := range lists {
			for !l.ended {
				l.next(t, c.Nodes[0], 25)
			}
		}
	})
}
