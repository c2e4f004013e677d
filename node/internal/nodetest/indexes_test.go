//go:build integration

package nodetest_test

import (
	"fmt"
	"maps"
	"slices"
	"testing/synctest"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Digests cover rows, but not the indexes that each replica derives from them with its own thresholds. Replicas with
// equal digests must also agree on these:
//
//   - index/backlog: the unfinished tasks, as a new leader would schedule them.
//   - index/search: the results of searches and counts.
var indexViews = map[string]func(*task.Tasks) []string{"index/backlog": listBacklog, "index/search": listSearches}

// compareIndexes compares the replicas that are in the same state now, and adds its checks to counts.
func (s *simulation) compareIndexes(counts map[string]int) {
	type state struct {
		rule   string
		shard  uint32
		digest uint64
	}
	type view struct {
		node  string
		lines []string
	}
	first := map[state]view{}
	synctest.Wait() // only a stalled log can now leave a snapshot half installed
	for _, n := range s.c.Running(s.era.damaged) {
		if n.Router() == nil || n.LogStalled() {
			continue
		}
		for shard, replica := range *n.Router().Replicas.Of.Load() {
			replica.Machine.View(func(t *task.Tasks) {
				digest := t.Digest()
				for rule, list := range indexViews {
					key, own := state{rule, shard, digest}, view{n.ID, list(t)}
					other, seen := first[key]
					if !seen {
						first[key] = own
						continue
					}
					counts[rule] += min(len(own.lines), 1)
					if !slices.Equal(own.lines, other.lines) {
						s.report(rule, "shard %d: %s has %v, but %s has %v", shard, own.node, missingFrom(other.lines, own.lines), other.node, missingFrom(own.lines, other.lines))
					}
				}
			})
		}
	}
}

// missingFrom returns the first few lines that a list lacks.
func missingFrom(list, lines []string) []string {
	missing := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(list, line) })
	return missing[:min(len(missing), 3)]
}

func listBacklog(t *task.Tasks) (lines []string) {
	t.Live(func(b task.Brief) bool {
		lines = append(lines, fmt.Sprintf("%+v", b))
		return true
	})
	return lines
}

func listSearches(t *task.Tasks) (lines []string) {
	tallies := map[string]int{}
	for i, search := range []task.Search{
		{Count: func(x task.TaskTally) { tallies[fmt.Sprint(x.Fleet, " ", x.State)] += x.Tasks }},
		{States: []ledger.State{ledger.StateSubmitted, ledger.StateReady, ledger.StateUnknown}},
		{DeadLetters: true, Descending: true},
		{Retrying: true},
		{Action: "wire"},
	} {
		for more := true; more; {
			found, err := t.Find(&search)
			if err != nil {
				return append(lines, err.Error())
			}
			for k := range found.Tasks {
				lines = append(lines, fmt.Sprint("search ", i, " finds ", found.Tasks[k].ID))
			}
			more = found.More
		}
	}
	for _, class := range slices.Sorted(maps.Keys(tallies)) {
		if tallies[class] > 0 {
			lines = append(lines, fmt.Sprint(class, ": ", tallies[class]))
		}
	}
	return lines
}
