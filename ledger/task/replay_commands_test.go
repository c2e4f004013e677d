package task

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/shard"
)

// newerCommands adds the commands of formats 8 and 9, and a restore, to a random log. Most of them apply only to a task
// in a certain state, so they come in a script for one task, between the log's other commands.
type newerCommands struct {
	r          *rand.Rand
	script     []shard.Command
	restoredAt int64
	cancelled  shard.TaskID // just before the restore
	scripts    int          // since the restore
}

// longestVerification is the number of scripts after which the verification period ends, unless chance has ended it.
const longestVerification = 6

// term returns the raft term of the next command. A restore starts a new one.
func (g *newerCommands) term() uint64 {
	if g.restoredAt != 0 {
		return 2
	}
	return 1
}

// restore loses history. now must be the ledger time.
func (g *newerCommands) restore(now int64) shard.Command {
	g.restoredAt = now
	g.script = append([]shard.Command{StartVerificationPeriod()}, g.script...)
	return &shard.ClusterRestored{ClusterID: [16]byte{2}, From: [16]byte{1}, Name: "c", Shards: 3,
		Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: g.term() << EpochTermShift}
}

// nextOfRestore returns the command that precedes the restore by distance, from 2 to 0. The first two end a task, which is
// retried after the restore. That raises its epoch while it still counts in the checksum of finished tasks.
func (g *newerCommands) nextOfRestore(distance int, now int64) shard.Command {
	switch distance {
	case 2:
		g.cancelled = shard.NewTaskID(1, now, g.r.Uint64())
		return submitOf(g.cancelled, testSpec())
	case 1:
		return &Cancel{ID: g.cancelled, By: "someone"}
	}
	g.script = append([]shard.Command{&Retry{ID: g.cancelled, By: "someone"}}, g.script...)
	return g.restore(now)
}

// next returns the next command of the current script. pick chooses any task.
func (g *newerCommands) next(now int64, pick func() shard.TaskID) shard.Command {
	if len(g.script) == 0 {
		g.script = g.newScript(now, pick)
	}
	c := g.script[0]
	g.script = g.script[1:]
	return c
}

func (g *newerCommands) newScript(now int64, pick func() shard.TaskID) []shard.Command {
	r := g.r
	id := shard.NewTaskID(1, now, r.Uint64())
	spec := testSpec()
	spec.Key, spec.Session, spec.Retry.MaxRetries = shard.KeyScope("site")+fmt.Sprint(r.IntN(20)), "s1", 0
	holder := Claim{ID: id, Agent: "w0", Epoch: g.term()<<EpochTermShift + 1}
	callback := &CallbackSignal{ID: id, Step: "ticket", First: 2, Name: "paid", Key: "event", Value: []byte(`1`)}
	var settlement shard.Command = &Complete{ID: id, Agent: holder.Agent, Epoch: holder.Epoch, Result: []byte(`{}`)}
	if r.IntN(2) == 0 {
		settlement = &WithOutputPatch{Patch: "patch", Command: settlement}
	} else {
		settlement = &Fail{ID: id, Agent: holder.Agent, Epoch: holder.Epoch, Error: "failed"}
	}
	retried := []shard.TaskID{id, pick()}[r.IntN(2)]
	retry := &RetryOnce{ID: retried, Request: RetryRequest{Key: 1 + r.Uint64N(3)}, Command: &Retry{ID: retried, By: "someone"}}
	script := []shard.Command{
		submitOf(id, spec),
		&SetRevision{Claim: holder, Revision: 1 + r.Uint32N(3)},
		&SaveSteps{Claim: holder, Steps: []NewStep{{Name: "ticket", Kind: StepValue, Value: []byte(`"t"`)}}},
		callback, callback, settlement, &RetryUnfinished{Retry: Retry{ID: retried, By: "someone"}, Step: []string{"", "ticket"}[r.IntN(2)]}, retry, retry,
		&MarkSessionGap{IDs: []shard.TaskID{id, pick()}},
		&AdoptCopy{ID: id, Fleet: spec.Fleet, Key: spec.Key, Original: fmt.Sprint("original-", r.IntN(3)), History: "h"},
		&SupersedeCopy{ID: id, Fleet: spec.Fleet, Key: spec.Key},
		&FencePurge{Fleet: spec.Fleet, NewestMillis: now},
	}
	if g.restoredAt == 0 {
		return script
	}
	g.scripts++
	if r.IntN(4) == 0 || g.scripts == longestVerification {
		script = append(script, &EndVerificationPeriod{LostUntilMillis: g.restoredAt, By: "someone"})
	}
	return script
}

// A command that is always rejected would leave its rows out of the replay tests.
func TestRandomLogAppliesNewerCommands(t *testing.T) {
	p := newReplica(t)
	applied := map[string]bool{}
	log, at := randomLog(testseed.Rand(1, 0), 4000)
	for i := range log {
		if o, _ := p.s.Apply(at[i], log[i], nil); o.Code == shard.OK && !o.Replayed {
			c, err := DecodeCommand(log[i])
			if err != nil {
				c, _, _ = shard.DecodeCommand(log[i])
			}
			applied[fmt.Sprintf("%T", c)] = true
		}
	}
	for _, c := range []shard.Command{&shard.ClusterRestored{}, &EndVerificationPeriod{}, &SetRevision{}, &CallbackSignal{},
		&WithOutputPatch{}, &RetryOnce{}, &MarkSessionGap{}, &AdoptCopy{}, &SupersedeCopy{}, &SagaForCustomer{}, &FencePurge{}} {
		if !applied[fmt.Sprintf("%T", c)] {
			t.Errorf("no %T changed the state", c)
		}
	}
}
