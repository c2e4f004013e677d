package task

// rowStore is the component that reads and writes the rows that do not stay in memory, such as steps, keys and notes.
//
// It owns the payload store, whose batches hold every change to such a row until a checkpoint has written it. It needs
// the [applyContext] for the checkpoint. A read consults the batches first, so its result does not depend on when
// the replica last wrote a checkpoint.
type rowStore struct {
	*applyContext

	payloads payloadStore
}

// put writes a row, or deletes it if value is nil. value must never be modified.
func (rs *rowStore) put(key payloadKey, value []byte) { rs.payloads.set(key, value) }
