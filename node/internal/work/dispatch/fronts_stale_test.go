package dispatch

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/sched"
)

// A handle that is put back goes ahead of the rest of its batch, and of a younger handle that was put back before it.
func TestPutBackKeepsTheOrder(t *testing.T) {
	s := sched.New(sched.Config{})
	class := s.Class("vet:go")
	var buf [1]sched.Handle
	for shard, batch := range [][]sched.Handle{{3, 4}, {1, 2}} {
		for _, h := range batch {
			s.Push(h, s.Partition(class, uint32(shard+1)), 0, int64(batch[0])*100)
		}
		_, front := s.TakeFirst(class, 0, buf[:])
		putBack(s, class, front, buf[0])
	}
	var got []sched.Handle
	for s.TakeFront(class, 0, buf[:]) > 0 {
		got = append(got, buf[0])
	}
	if want := []sched.Handle{1, 2, 3, 4}; !slices.Equal(got, want) {
		t.Errorf("took %v, want %v", got, want)
	}
}
