package raftstore

import (
	"errors"
	"fmt"
	"time"
)

// Close collects the peers' applied positions, writes a final state checkpoint and waits for all
// goroutines. After a fatal error it writes nothing and returns that error within abandonWait,
// because a goroutine may be stuck on a failed disk.
func (s *Store) Close() error {
	if s.started.Load() {
		s.requestPositions()
	}
	return s.stop(false)
}

func (s *Store) stop(abort bool) error {
	s.life.Lock()
	again := s.life.closed
	s.life.closed = true
	s.life.Unlock()
	if again {
		return nil
	}
	close(s.quit)
	s.env.group.pace.hurry.Store(true)
	s.admin.Lock() // waits for a running Start, Create or Drop and blocks new ones
	defer s.admin.Unlock()
	if !s.started.Swap(true) {
		for _, sh := range s.all() { // never ran
			sh.replica.Stop()
			sh.mail.close()
			close(sh.done)
		}
		for _, e := range s.env.engines {
			close(e.done)
		}
	}
	for _, sh := range s.all() {
		sh.mail.finish(abort)
	}
	for _, e := range s.env.engines {
		e.finish(abort)
	}
	s.loops.Wait()
	for _, e := range s.env.engines {
		select {
		case <-e.done:
		case <-s.failed:
			return s.abandon()
		}
	}
	s.cancel()
	s.work.Wait()
	select {
	case <-s.failed:
		return s.abandon()
	default:
	}
	err := s.guard(func() error {
		if abort {
			return s.closeFiles()
		}
		return errors.Join(s.marks.flush(), s.persistPositions(), s.logDB.Summarize(), s.closeFiles())
	})
	if err != nil {
		return fmt.Errorf("raftstore: close: %w", err)
	}
	return nil
}

// abandonWait is how long Close waits for goroutines after a fatal error.
const abandonWait = 2 * time.Second

func (s *Store) abandon() error {
	s.cancel()
	ended := make(chan struct{})
	go func() { // outlives Close only if a goroutine is stuck, until the process exits
		defer close(ended)
		for _, e := range s.env.engines {
			<-e.done
		}
		s.work.Wait()
		_ = s.guard(s.closeFiles) // report the fatal error instead
	}()
	t := time.NewTimer(abandonWait)
	defer t.Stop()
	select {
	case <-ended:
	case <-t.C:
	}
	s.life.Lock()
	defer s.life.Unlock()
	return s.life.err
}
