package sched

import (
	"fmt"
	"testing"
)

// TestOffer checks that a task goes to the best eligible worker, or to none.
func TestOffer(t *testing.T) {
	s := New(Config{})
	c := s.Class("vet:go")
	out := make(chan taken)
	var ws []*Worker
	for i := range 2*rankChoices + 3 { // more excluded workers than a push compares
		x := WorkerConfig{Name: "barred", Capabilities: []string{"vet:go"}, Success: 1}
		if i%rankChoices == 1 {
			x.Name, x.Success = fmt.Sprint(i), float64(i)/100
		}
		w := s.AddWorker(x)
		parked(t, t.Context(), w, 1, out)
		ws = append(ws, w)
	}
	may := func(name string) bool { return name != "barred" }
	for i, want := range []string{"65", "33", "1"} {
		if !s.Offer(Handle(i), c, may) {
			t.Fatalf("%s waits", want)
		}
		if got := <-out; got.who != want || len(got.hs) != 1 || got.hs[0] != Handle(i) {
			t.Errorf("task %d: %+v, want %s", i, got, want)
		}
	}
	if s.Offer(9, c, may) || s.Depths()[0].Queued != 0 {
		t.Error("the task went to an ineligible worker, or was queued")
	}
	for _, w := range ws {
		w.Close()
	}
	for range len(ws) - 3 {
		if x := <-out; len(x.hs) != 0 {
			t.Errorf("%+v", x)
		}
	}
}
