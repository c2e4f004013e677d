package ledger

import "fmt"

// PeekKey is like [Tasks.Peek] for the task that has an idempotency key in a fleet.
func (t *Tasks) PeekKey(fleet, key string) (Task, bool, error) {
	hash := keyHash([]byte(fleet), []byte(key))
	if i := t.byKey.find(&hash); i != 0 {
		return t.Peek(t.slab.at(i).id)
	}
	if !t.keys.mayHave(&hash) {
		return Task{}, false, nil
	}
	for i := len(t.eras) - 1; i >= 0; i-- {
		b, ok, err := t.cold.Get(appendKeyKey(nil, t.eras[i].era, &hash))
		if err != nil {
			return Task{}, false, wrapCold(t.shard, err)
		}
		if !ok {
			continue
		}
		if len(b) != len(TaskID{}) {
			return Task{}, false, wrapCold(t.shard, fmt.Errorf("a key's row has %d bytes: %w", len(b), ErrMalformed))
		}
		// The row of an evicted task remains until the next checkpoint.
		if task, ok, err := t.Peek(TaskID(b)); ok || err != nil {
			return task, ok, err
		}
	}
	return Task{}, false, nil
}
