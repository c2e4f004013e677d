package task

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A handler that submits a task or sends a signal outside a step would do so again in every replay. Its holder
// therefore records such requests before the next step. A record is a hidden step: it has no order among the others,
// is no progress, and does not make a failure final. Only a retry from an earlier step, or a continuation, deletes it.

// Limits of [RecordRequests]. They are part of format 6.
const (
	MaxRecordedRequests     = 1024
	MaxRecordedRequestBytes = 128

	// maxBytesForRecords is the size of a task's steps from which it records nothing. The rest is for its values.
	maxBytesForRecords = MaxTaskStepBytes / 2
)

const requestsPrefix = hiddenPrefix + "requests:"

// RecordRequests stores texts that identify requests of a task's handler. The ledger reads only their prefix.
//
//codec:text Requests
type RecordRequests struct {
	Claim
	Requests []string
}

func (c *RecordRequests) valid() bool {
	for _, request := range c.Requests {
		if request == "" || len(request) > MaxRecordedRequestBytes {
			return false
		}
	}
	return len(c.Requests) > 0 && len(c.Requests) <= MaxRecordedRequests
}

func (t *Tasks) recordRequests(c *RecordRequests) shard.Outcome {
	if !c.valid() {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: fmt.Sprintf("record 1 to %d requests of 1 to %d bytes", MaxRecordedRequests, MaxRecordedRequestBytes)}
	}
	i, e, o := t.checkStepClaim(&c.Claim, shard.VerbStep, endNone)
	if e == nil {
		return o
	}
	value := wire.AppendStrings(nil, c.Requests)
	sum := sha256.Sum256(value)
	s := &Step{Name: fmt.Sprintf("%s%x", requestsPrefix, sum[:16]), Kind: StepValue, State: StepDone, Value: value, OpenMillis: t.now}
	if t.stepRows.named(e, s.Name) != nil || e.steps.summary().Bytes >= maxBytesForRecords {
		return e.outcome(shard.OK, true)
	}
	t.publishStep(i, e, s)
	t.countStepBytes(e, s.size(), 0)
	e.steps.epoch = c.Epoch
	t.rec = shard.Record{Verb: shard.VerbStep, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, Detail: fmt.Sprintf("%d requests", len(c.Requests))}
	t.record(e, e.state, e.state)
	return e.outcome(shard.OK, false)
}

func (s *Step) recordsRequests() bool { return strings.HasPrefix(s.Name, requestsPrefix) }

// isRequest is false for an SDK's note to its own replays, which has had no effect outside the task.
func isRequest(text string) bool { return !strings.HasPrefix(text, "!") }

// requests returns the content of a record.
func (s *Step) requests() []string { return wire.ReadStrings(new(wire.NewReader(s.Value))) }

// forgetRequests deletes the records after a change.
func (t *Tasks) forgetRequests(e *entry, after uint32) {
	t.stepRows.each(e, func(s *Step) {
		if s.recordsRequests() && s.Seq > after {
			t.deleteStep(e, s)
		}
	})
}
