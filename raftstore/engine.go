package raftstore

import (
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// maxSyncs limits an engine's in-flight log writes. The engine blocks at the limit. One fsync
// covers all earlier writes, so two or three in flight is typical.
const maxSyncs = 64

// backlogSyncs is the number of in-flight writes at which leaders stop proposing. The remaining
// capacity lets the engine transfer leaderships and serve requests while the disk is stalled.
const backlogSyncs = maxSyncs / 2

// engine drives several shards on one goroutine. Their appends in one pass form a single log write.
// A second goroutine waits for the fsync, so that it overlaps with the next pass. A goroutine per
// shard would cost two more wake-ups, a log write and a peer frame for each shard.
type engine struct {
	env     *shardEnv
	shards  []*shard
	sink    logSink
	wake    chan struct{} // capacity 1: a mailbox or a field of mu has changed
	syncs   chan logWrite
	waiting atomic.Pointer[time.Time] // start time of the current log write; nil if none
	mu      struct {
		sync.Mutex
		synced []logWrite // completed writes, oldest first
		spare  []logWrite
		calls  []func() // run on the engine's goroutine
		stop   bool     // exit after all shards have stopped
		abort  bool     // exit immediately
	}
	done    chan struct{} // closed when run returns
	batcher Batcher       // the transport, if it implements Batcher
	current *shard        // shard being processed, for error messages
	froze   bool          // a checkpoint started in this turn

	announcer  *time.Timer // posts announce
	announcing bool        // announcer is running
}

func newEngine(env *shardEnv) *engine {
	e := &engine{env: env, wake: make(chan struct{}, 1), syncs: make(chan logWrite, maxSyncs), done: make(chan struct{})}
	e.batcher, _ = env.cfg.Transport.(Batcher)
	e.announcer = time.AfterFunc(announceAfter, func() { e.post(e.announce) })
	e.announcer.Stop()
	return e
}

// backlogged reports whether too many log writes are in flight. Call it on the engine's goroutine.
func (e *engine) backlogged() bool { return len(e.syncs) >= backlogSyncs }

func (e *engine) signal() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// post queues fn to run on the engine's goroutine. It is dropped if the engine has exited.
func (e *engine) post(fn func()) {
	e.mu.Lock()
	e.mu.calls = append(e.mu.calls, fn)
	e.mu.Unlock()
	e.signal()
}

// finish stops the engine after its shards have stopped, or immediately if abort is set.
func (e *engine) finish(abort bool) {
	e.mu.Lock()
	e.mu.stop, e.mu.abort = true, e.mu.abort || abort
	e.mu.Unlock()
	e.signal()
}

// run is the engine's main loop.
func (e *engine) run() {
	waiter := make(chan struct{})
	go func() { // joined below
		defer close(waiter)
		e.waitForSyncs()
	}()
	defer func() {
		if p := recover(); p != nil {
			e.env.fatal(fmt.Errorf("shard %d: %w", e.current.id, panicError(p)))
		}
		e.announcer.Stop()
		close(e.syncs)
		e.awaitDetached()
		for _, s := range e.shards {
			s.replica.Stop()
			s.dropStaged(ErrStopped)
			s.mail.close()
		}
		<-waiter
		for _, s := range e.shards {
			close(s.done)
		}
		close(e.done)
	}()
	for _, s := range e.shards {
		s.replica.SeekLeader()
		s.active = true
	}
	for {
		if err := e.turn(); err != nil {
			e.env.fatal(fmt.Errorf("shard %d: %w", e.current.id, err))
			return
		}
		<-e.wake
		ended, err := e.intake()
		if err != nil {
			e.env.fatal(fmt.Errorf("shard %d: %w", e.current.id, err))
			return
		}
		if ended {
			return
		}
	}
}

// panicError describes a panic that the caller has just recovered.
func panicError(p any) error {
	cause, ok := p.(error) // raft panics with the error of an unreadable log
	if !ok {
		cause = fmt.Errorf("%v", p)
	}
	return fmt.Errorf("broken invariant: %w\n%s", cause, debug.Stack())
}

// catchPanic returns a panic of fn as an error. A machine panics if it cannot read a row that it needs.
func catchPanic(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
	}()
	return fn()
}

// waitForSyncs hands log writes back to the engine once they are durable.
func (e *engine) waitForSyncs() {
	for w := range e.syncs {
		began := time.Now()
		e.waiting.Store(&began)
		err := w.wait()
		e.waiting.Store(nil)
		if err != nil {
			e.env.fatal(fmt.Errorf("log sync: %w", err))
			for range e.syncs { // drain so that senders do not block
			}
			return
		}
		e.mu.Lock()
		e.mu.synced = append(e.mu.synced, w)
		e.mu.Unlock()
		e.signal()
	}
}

// awaitDetached waits for shards that are installing a snapshot.
func (e *engine) awaitDetached() {
	for {
		detached := false
		for _, s := range e.shards {
			detached = detached || s.detached
		}
		if !detached {
			return
		}
		<-e.wake
		e.runCalls()
	}
}

func (e *engine) runCalls() {
	e.mu.Lock()
	calls := e.mu.calls
	e.mu.calls = nil
	e.mu.Unlock()
	for _, fn := range calls {
		fn()
	}
}

// intake processes completed writes, calls and mailboxes. ended is true if the engine should exit.
func (e *engine) intake() (ended bool, err error) {
	e.mu.Lock()
	synced := e.mu.synced
	e.mu.synced, e.mu.spare = e.mu.spare[:0], synced
	stop, abort := e.mu.stop, e.mu.abort
	e.mu.Unlock()
	if abort {
		return true, nil
	}
	for i := range synced {
		for _, d := range synced[i].durable {
			e.current = d.log.owner
			if err := d.log.persisted(); err != nil {
				return false, err
			}
			d.then()
			d.log.owner.active = true
		}
		e.sink.recycle(&synced[i])
	}
	e.runCalls()
	ended = stop
	for _, s := range e.shards {
		e.current = s
		if s.ended || s.detached {
			ended = ended && s.ended
			continue
		}
		if s.mail.pending.Swap(false) || s.stopping {
			s.active = true
			abort, err := s.intake()
			if abort || err != nil {
				return abort, err
			}
		}
		ended = ended && s.ended
	}
	e.releaseDropped()
	return ended, nil
}

// releaseDropped releases the shards being dropped once they have no work in flight.
func (e *engine) releaseDropped() {
	e.shards = slices.DeleteFunc(e.shards, func(s *shard) bool {
		if !s.leaving || !s.ended || s.detached || len(s.log.unsynced) > 0 {
			return false
		}
		s.dropStaged(ErrNoShard)
		s.mail.close()
		close(s.done)
		return true
	})
}

// turn processes all pending work. Each pass collects output from every shard, submits the log
// write and messages, and then applies committed entries while the disk syncs.
func (e *engine) turn() error {
	for more := true; more; {
		more = false
		for _, s := range e.shards {
			if !s.active || s.stopping || s.detached {
				continue
			}
			e.current = s
			got, err := s.replica.Collect()
			if err != nil {
				return err
			}
			more = more || got
			s.sendBeats()
		}
		if w, ok, err := e.sink.commit(); err != nil {
			return fmt.Errorf("log append: %w", err)
		} else if ok {
			e.syncs <- w
		}
		if e.batcher != nil {
			e.batcher.Flush()
		}
		for _, s := range e.shards {
			if !s.active || s.stopping || s.detached {
				continue
			}
			e.current = s
			if err := s.replica.Apply(); err != nil {
				return err
			}
		}
	}
	e.froze = false
	for _, s := range e.shards {
		if !s.active || s.detached {
			continue
		}
		e.current, s.active = s, false
		e.detach(s)
		if !s.detached {
			e.froze = s.maybeCheckpoint(e.froze) || e.froze
			s.advancePins()
			s.publish()
		}
	}
	return nil
}

// detach installs a shard's pending snapshot in a separate goroutine, so that the slow installation
// does not delay other shards' heartbeats.
func (e *engine) detach(s *shard) {
	if s.arrived == nil || s.stopping || s.frozen.index != 0 || len(s.log.unsynced) > 0 {
		return
	}
	s.detached = true
	s.log.sink = nil
	e.env.work.Go(func() {
		err := catchPanic(s.offerArrived)
		e.post(func() {
			s.detached, s.active = false, true
			s.log.sink = &e.sink
			if err != nil {
				e.env.fatal(fmt.Errorf("shard %d: %w", s.id, err))
			}
		})
	})
}
