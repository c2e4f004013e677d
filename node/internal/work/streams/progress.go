package streams

import (
	"bytes"
	"encoding/json"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// progress is the state of one connection with a progress ticket. It is not part of the cursor, so every connection
// starts with the published values.
type progress struct {
	Enabled bool   `json:"enabled"`
	Values  uint64 `json:"values,omitempty"` // a digest of the last values event; 0 before the first
}

// published returns a task's published values from the local replica, as the data of an event.
func (s *Service) published(id ledger.TaskID) (json.RawMessage, error) {
	m := s.TaskShard(id.Shard())
	if m == nil {
		return nil, problem.ErrNotLeader
	}
	var values task.Published
	var err error
	m.View(func(t *task.Tasks) { values, _, err = t.Values(id) })
	if err != nil {
		return nil, problem.Internal(err)
	}
	if len(values.JSON) == 0 {
		return json.RawMessage("{}"), nil
	}
	return bytes.ToValidUTF8(encodeLine(json.RawMessage(values.JSON)), []byte("\uFFFD")), nil
}

// values adds the published values, unless the reader has them.
func (b *batch) values(current json.RawMessage) {
	if !b.progress.Enabled {
		return
	}
	digest := keyOf(string(current))
	if digest != b.progress.Values {
		b.progress.Values = digest
		b.emit(api.StreamEventValues, current)
	}
}

// onlyProgress returns the events that a progress ticket may read. It is an allow-list, so a new type of event or a
// new member of the end stays hidden.
func onlyProgress(events []Event) []Event {
	var allowed []Event
	for _, e := range events {
		switch e.Type {
		case api.StreamEventText, api.StreamEventReset, api.StreamEventValues:
			allowed = append(allowed, e)
		case api.StreamEventEnd:
			e.Data = encodeLine(map[string]json.RawMessage{"state": membersOf(e.Data)["state"]})
			allowed = append(allowed, e)
		}
	}
	return allowed
}
