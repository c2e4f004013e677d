package dispatch

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

func TestPickVictim(t *testing.T) {
	for _, c := range []struct {
		name string
		list []lease.Victim
		want string
	}{
		{"the most loaded", []lease.Victim{{Agent: "a", Load: .2, Waiting: 9}, {Agent: "b", Load: .7, Waiting: 1}}, "b"},
		{"over 80 % first", []lease.Victim{{Agent: "a", Load: .8, Waiting: 9}, {Agent: "b", Load: .81, Waiting: 1}}, "b"},
		{"the longer queue of equals", []lease.Victim{{Agent: "a", Load: 1, Waiting: 2}, {Agent: "b", Load: 1, Waiting: 3}}, "b"},
		{"ties by name", []lease.Victim{{Agent: "b", Load: 1, Waiting: 2}, {Agent: "a", Load: 1, Waiting: 2}}, "a"},
		{"nobody", nil, ""},
	} {
		got := ""
		if i := pickVictim(c.list); i >= 0 {
			got = c.list[i].Agent
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	crowd := func(n int) (list []lease.Victim) {
		for i := range n {
			list = append(list, lease.Victim{Agent: fmt.Sprint(i), Load: .81 + float64(i)/1000, Waiting: 1})
		}
		return append(list, lease.Victim{Agent: "light", Load: .5, Waiting: 100})
	}
	picked := map[int]int{}
	for range 500 {
		if i := pickVictim(crowd(exactVictims)); i != exactVictims-1 {
			t.Fatalf("of %d the %d. was picked", exactVictims, i)
		}
		picked[pickVictim(crowd(exactVictims+1))]++
	}
	// Picking the better of two distinct victims never yields the worst and favours the upper half.
	if picked[0] > 0 || picked[exactVictims+1] > 0 || len(picked) < exactVictims/2 {
		t.Errorf("of %d were picked: %v", exactVictims+1, picked)
	}
}

func TestRecallAnswers(t *testing.T) {
	var r recalls
	id := func(n uint64) ledger.TaskID { return ledger.NewTaskID(1, 1000, n) }
	if r.answered(id(1), 1, true) {
		t.Error("nobody asked")
	}
	o := r.place([]lease.Grant{{ID: id(1), Epoch: 1}, {ID: id(2), Epoch: 1}, {ID: id(3), Epoch: 1}})
	if r.answered(id(1), 2, true) {
		t.Error("another epoch")
	}
	if !r.answered(id(1), 1, true) || !r.answered(id(2), 1, false) || r.answered(id(1), 1, true) {
		t.Error("an answer is taken once")
	}
	select {
	case <-o.done:
		t.Error("one is not answered for")
	default:
	}
	if got := r.end(o); len(got) != 1 || got[0].ID != id(1) || r.open.Load() != 0 || r.answered(id(3), 1, true) {
		t.Errorf("returned %v", got)
	}
	o = r.place([]lease.Grant{{ID: id(3), Epoch: 2}})
	r.answered(id(3), 2, true)
	<-o.done
}
