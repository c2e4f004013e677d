package workload

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

const largeBytes = 64 << 10

// The two payloads of a task.
const (
	partInput  = "input"
	partResult = "result"
)

// payload returns a task's input or result. It depends only on its arguments, so any reader can check it.
func payload(key, part string) json.RawMessage {
	source := rand.NewChaCha8(sha256.Sum256([]byte(part + key)))
	var data []byte
	switch modeOf(key) {
	case modeText:
		words := strings.Fields("every replica keeps the same task with its input and result until retention deletes them")
		for len(data) < largeBytes {
			data = append(data, strings.Join(words[source.Uint64()%uint64(len(words)):], " ")...)
		}
	case modeRandom:
		random := make([]byte, largeBytes*3/4)
		_, _ = source.Read(random) // never fails
		data = base64.StdEncoding.AppendEncode(nil, random)
	}
	return fmt.Appendf(nil, `{"key":%q,%q:"%s"}`, key, part, data)
}

// CheckTask reports a violation if t is a large task of this workload whose input or result is wrong.
// It returns true if t is such a task. The source names where t was read.
func (a *Affinity) CheckTask(source string, t *api.Task) bool {
	a.mu.Lock()
	key, ok := a.large[t.TaskID]
	a.mu.Unlock()
	if !ok {
		return false
	}
	if !bytes.Equal(t.Input, payload(key, partInput)) {
		a.w.log.Report(oracle.RulePayload, "%s has the wrong input for %s (%d bytes)", source, key, len(t.Input))
	}
	if t.State == "completed" && !bytes.Equal(t.Result, payload(key, partResult)) {
		a.w.log.Report(oracle.RulePayload, "%s has the wrong result for %s (%d bytes)", source, key, len(t.Result))
	}
	a.w.log.Count("large tasks read back")
	return true
}

// CheckRestored reads every large task from a restored cluster and checks it.
func (a *Affinity) CheckRestored(ctx context.Context) error {
	a.mu.Lock()
	large := maps.Clone(a.large)
	a.mu.Unlock()
	for id, key := range large {
		t, err := a.w.admin.Task(ctx, id, 0)
		if err != nil {
			return fmt.Errorf("read %s after the restore: %w", key, err)
		}
		a.CheckTask("the restored cluster", &t)
	}
	return nil
}
