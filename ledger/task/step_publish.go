package task

import (
	"bytes"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task's published values are one JSON object in a hidden step, so quotas, forks, erasure and eviction cover them.
// Only a new step publishes, so a replay never moves a value back. A key has a copy that outlives its runs.

// MaxPublishedBytes limits the published values of a task or a key, with their names. It is part of format 5.
const MaxPublishedBytes = 64 << 10

const publishedName = hiddenPrefix + "values"

// Published holds the latest value of each name.
type Published struct {
	JSON    []byte // an object; nil: none; read-only
	Version uint64 // increases with every publication; 0: there was none
}

// Values returns the published values of a task, and a page without steps that describes the task.
func (t *Tasks) Values(id shard.TaskID) (Published, StepPage, error) {
	page, err := t.Steps(StepQuery{ID: id, Names: []string{publishedName}})
	if len(page.Steps) == 0 {
		return Published{}, page, err
	}
	s := page.Steps[0]
	page.Steps = nil
	return Published{s.Value, uint64(s.Seq)}, page, err
}

func decodePublished(b []byte) (Published, error) {
	r := wire.NewReader(b)
	values := Published{Version: r.Uint(), JSON: r.View()}
	return values, r.End()
}

func isJSONObject(b []byte) bool { return bytes.HasPrefix(rawjson.SkipSpace(b), []byte("{")) }

// mergeValues returns an object with the last value of each name in the given objects.
func mergeValues(old []byte, updates [][]byte) []byte {
	values := map[string][]byte{}
	for _, object := range append([][]byte{old}, updates...) {
		if isJSONObject(object) {
			rawjson.EachMember(rawjson.SkipSpace(object), func(name string, value []byte) { values[name] = value })
		}
	}
	merged := []byte{'{'}
	for n, name := range slices.Sorted(maps.Keys(values)) {
		if n > 0 {
			merged = append(merged, ',')
		}
		merged = append(append(append(merged, name...), ':'), values[name]...)
	}
	return append(merged, '}')
}

// publishValues publishes the new steps of a valid SaveSteps. It changes nothing if it rejects them.
func (t *Tasks) publishValues(i uint32, e *entry, steps []NewStep, found []*Step) shard.Outcome {
	var updates [][]byte
	for n := range steps {
		if steps[n].Publish && found[n] == nil {
			updates = append(updates, steps[n].Value)
		}
	}
	if len(updates) == 0 {
		return shard.Outcome{}
	}
	s := t.stepRows.named(e, publishedName)
	if s == nil {
		s = &Step{Name: publishedName, Kind: StepValue, State: StepDone}
	}
	ofTask := mergeValues(s.Value, updates)
	var ofKey Published
	if e.openRun() {
		old := mustRead(t.keyedRows.values(e.steps.run.hash))
		ofKey = Published{mergeValues(old.JSON, updates), max(old.Version+1, t.index)} // also above those of a deleted key
	}
	if size := max(len(ofTask), len(ofKey.JSON)); size > MaxPublishedBytes {
		return e.rejectStep(shard.StepTooLarge, "the published values would have %d bytes in total; the limit is %d", size, MaxPublishedBytes)
	}
	grown := len(ofTask) - len(s.Value)
	s.Value = ofTask
	t.publishStep(i, e, s)
	t.countStepBytes(e, int64(grown), 0)
	if e.openRun() {
		k := t.keyOf(e)
		k.valueBytes = int64(len(ofKey.JSON))
		t.keyedRows.put(keyedRow(prefixKeyValues, k.hash), wire.AppendBytes(wire.AppendUint(nil, ofKey.Version), ofKey.JSON))
		t.publishKey(k)
	}
	return shard.Outcome{}
}
