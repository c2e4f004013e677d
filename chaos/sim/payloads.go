package sim

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// largePayload is the size from which the simulation counts a payload as large.
const largePayload = 4 << 10

// payloadOf returns the JSON payload of the n-th command. Two thirds are small. The others have about 4 to
// 64 KiB, and are either repetitive or random. It does not use the run's generator, so payloads do not
// change the faults of a seed.
func payloadOf(n int) []byte {
	rng := rand.New(rand.NewPCG(uint64(n), 0))
	size := 0
	switch k := rng.IntN(24); {
	case k == 0:
		size = 64 << 10
	case k < 4:
		size = 9 << 10
	case k < 8:
		size = largePayload - 32 + rng.IntN(64)
	}
	if rng.IntN(2) == 0 {
		word := fmt.Sprint("word ", n, " ")
		return fmt.Appendf(nil, `[%d,"%s"]`, n, strings.Repeat(word, size/len(word)))
	}
	random := make([]byte, size*3/4)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(random) // never fails
	return fmt.Appendf(nil, `[%d,"%s"]`, n, base64.StdEncoding.EncodeToString(random))
}

// encode encodes the n-th command. Most commands are compressed if that pays, as on a node.
func encode(c ledger.Command, n int) []byte {
	if n%5 != 0 {
		c = new(task.Compressor).Compress(c)
	}
	return c.Append(nil)
}

// addAffinity gives the n-th command's task an affinity key, a parent, both or neither.
func (s *sim) addAffinity(spec *task.Spec, n int) {
	if n%2 == 0 {
		spec.Affinity = fmt.Sprint("chat-", n%7)
	}
	if n%3 == 0 && len(s.ids) > 0 {
		spec.Parent = s.ids[n%len(s.ids)]
	}
	if spec.Affinity != "" || !spec.Parent.IsZero() {
		spec.AffinityWaitMillis = int64(n % 5 * 100)
	}
}

// storedTask is the content that every replica must return for a task.
type storedTask struct {
	id                 ledger.TaskID
	spec               task.Spec
	result             []byte
	created, completed uint64 // log indexes; completed is 0 until then
}

// recordContent records the content of the n-th command, which was accepted at the given index. It
// generates the payloads again, because the command may hold them compressed.
func (t *shardHistory) recordContent(cmd ledger.Command, n int, index uint64) {
	switch x := cmd.(type) {
	case *task.Submit:
		x.Spec.Input = payloadOf(n)
		t.stored = append(t.stored, storedTask{id: x.ID, spec: x.Spec, created: index})
	case *task.Complete:
		for i := range t.stored {
			if s := &t.stored[i]; s.id == x.ID {
				s.result, s.completed = payloadOf(n), index
			}
		}
	}
}

// checkContent checks that a replica returns the input, result and affinity of every task that it
// has applied, and that it would give the affinity to the scheduler if it became the leader.
func (c *checker) checkContent(w *checkedMachine) {
	w.reloaded = false
	shard := w.taskShard()
	if shard == nil {
		return
	}
	c.checkSteps(w, w.applied)
	c.checkRevisions(w, w.applied)
	live := map[ledger.TaskID]task.Brief{}
	shard.Live(func(b task.Brief) bool {
		live[b.ID] = b
		return true
	})
	for _, want := range c.shards[w.shard].stored {
		if want.created > w.applied {
			break
		}
		got, found, err := shard.Task(want.id)
		done := want.completed != 0 && want.completed <= w.applied
		b, isLive := live[want.id]
		wrong := ""
		switch s := &want.spec; {
		case err != nil || !found:
			wrong = fmt.Sprintf("cannot be read (%v)", err)
		case !bytes.Equal(got.Spec.Input, s.Input):
			wrong = fmt.Sprintf("has the wrong input (%d bytes, want %d)", len(got.Spec.Input), len(s.Input))
		case done && !bytes.Equal(got.Result, want.result):
			wrong = fmt.Sprintf("has the wrong result (%d bytes, want %d)", len(got.Result), len(want.result))
		case got.Spec.Affinity != s.Affinity || got.Spec.AffinityWaitMillis != s.AffinityWaitMillis || got.Spec.Parent != s.Parent,
			isLive && (b.Affinity != s.Affinity || b.AffinityWaitMillis != s.AffinityWaitMillis || b.Parent != s.Parent):
			wrong = "has the wrong affinity"
		}
		c.s.checks.Checked(ruleContent)
		if wrong != "" {
			c.s.failf("node %d shard %d at index %d: task %s %s", w.n.id, w.shard, w.applied, want.id, wrong)
		}
		if len(got.Spec.Input) >= largePayload {
			c.s.stats.LargeInputs++
		}
		if done && len(got.Result) >= largePayload {
			c.s.stats.LargeResults++
		}
	}
}
