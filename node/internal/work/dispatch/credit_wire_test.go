package dispatch

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

func FuzzCredit(f *testing.F) {
	valid := (&creditTerms{id: 1 << 60, kind: creditFront, max: 7, queue: sched.Source{Front: sched.Front{Band: 2, Started: true}, Lane: true}}).append(nil, "a", []string{"x:y", ""})
	for i := range len(valid) + 1 {
		f.Add(valid[:i])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var terms, again creditTerms
		agent, names, ok := terms.read(b)
		if !ok {
			if slices.Equal(b, valid) {
				t.Fatal("a valid credit was rejected")
			}
			return
		}
		terms.rank = lease.RankInputs{} // it is rounded
		agent2, names2, ok := again.read(terms.append(nil, string(agent), readNames(names)))
		if !ok || again != terms || terms.max > lease.MaxLeases || !slices.Equal(agent, agent2) || !slices.Equal(readNames(names), readNames(names2)) {
			t.Fatalf("%+v became %+v", terms, again)
		}
	})
}
