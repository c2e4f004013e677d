package raftstore

import (
	"errors"
	"runtime"
	"sync"
	"testing"
)

// A joining node publishes its store before it starts it, so other calls can overlap Start.
func TestCallsThatOverlapStart(t *testing.T) {
	calls := map[string]func(*Store) error{
		"Close":  (*Store).Close,
		"Create": func(s *Store) error { return s.Create(1, []uint64{2}) },
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			w := &network{tb: t, nodes: map[uint64]*testNode{}}
			s, err := Open(w.add(1, nil).cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Bootstrap(1, []uint64{1}); err != nil {
				t.Fatal(err)
			}
			var starting sync.WaitGroup
			starting.Go(s.Start)
			for !s.started.Load() {
				runtime.Gosched()
			}
			err = call(s)
			starting.Wait()
			if err := errors.Join(err, s.Close()); err != nil {
				t.Fatal(err)
			}
			running := 0
			for _, e := range s.env.engines {
				running += len(e.shards)
			}
			if running > len(s.all()) {
				t.Errorf("the engines ran %d replicas of %d shards", running, len(s.all()))
			}
		})
	}
}
