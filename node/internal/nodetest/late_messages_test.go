//go:build integration

package nodetest_test

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// A former leader's delivery of a cross-shard message can arrive after its successor has delivered that message and later
// ones. The faults rarely have that timing, so the simulation proposes some messages a second time, seconds later. The
// workloads' rules must hold all the same.

// maxRepeatedMessages limits the messages that one iteration of the loop takes from an outbox.
const maxRepeatedMessages = 4

// lateMessages repeats cross-shard messages. It belongs to the loop's goroutine.
type lateMessages struct {
	ctx context.Context // ends with the faults
	rng *rand.Rand      // of its own, so that the operations do not depend on the number of messages
}

// repeatMessagesLate makes the loop repeat messages until stop is called.
func (s *simulation) repeatMessagesLate(seed uint64) (stop func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	s.late = &lateMessages{ctx: ctx, rng: rand.New(rand.NewPCG(seed, 3))}
	return stop
}

// sampleOutboxes schedules the repetition of the messages that are in a random node's outboxes for the first time.
func (s *simulation) sampleOutboxes() {
	running := s.c.Running()
	if s.late == nil || s.late.ctx.Err() != nil || len(running) == 0 {
		return
	}
	router := pick(s.late.rng, running...).Router()
	if router == nil {
		return
	}
	for shard, replica := range *router.Replicas.Of.Load() {
		var letters []task.Letter
		replica.Machine.View(func(t *ledger.Tasks) { letters = t.Outbox(maxRepeatedMessages) })
		for _, letter := range letters {
			if letter.Seq <= s.era.repeated[shard] || letter.IsSagaAsk() { // no shard receives a SagaAsk
				continue
			}
			s.era.repeated[shard] = letter.Seq
			command, err := ledger.DecodeCommand(letter.Command)
			if err != nil {
				s.t.Fatalf("message %d of shard %d: %v", letter.Seq, shard, err)
			}
			s.late.propose(router, letter.Shard, command)
		}
	}
}

// propose makes one attempt after a random delay, unless the node has stopped or the faults are over.
func (l *lateMessages) propose(router *route.Router, shard uint32, command ledger.Command) {
	delay := time.Duration(l.rng.Int64N(int64(maxFaultTime)))
	router.Background(func() {
		if !sleep(router.Ctx, delay) || l.ctx.Err() != nil {
			return
		}
		ctx, cancel := context.WithTimeout(router.Ctx, route.AttemptTimeout)
		defer cancel()
		router.Do(ctx, shard, []ledger.Command{command}) // any outcome is valid
	})
}
