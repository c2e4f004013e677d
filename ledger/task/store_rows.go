package task

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
)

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

// get returns a row that was written through the payload store's batches, or nil.
func (rs *rowStore) get(key payloadKey) ([]byte, error) {
	if b, known := rs.payloads.lookup(key); known {
		return b, nil
	}
	b, _, err := rs.cold.Get(slices.Clone(key[:]))
	return b, err
}

// between returns the first rows strictly between two keys, including those that the checkpoint lacks.
func (rs *rowStore) between(after, before payloadKey) (rows []payloadRow, more bool, err error) {
	err = rs.cold.Scan(append(after[:], 0), before[:], func(key, value []byte) bool {
		if len(key) != payloadKeySize {
			return true
		}
		if _, changed := rs.payloads.lookup(payloadKey(key)); !changed {
			rows = append(rows, payloadRow{payloadKey(key), wire.Clone(value)})
		}
		return len(rows) <= keyPageRows
	})
	if err != nil {
		return nil, false, err
	}
	for _, batch := range append(slices.Clip(rs.payloads.frozen), rs.payloads.open) {
		for i := range batch.rows {
			key := &batch.rows[i].key
			if key[0] != after[0] || bytes.Compare(key[:], after[:]) <= 0 || bytes.Compare(key[:], before[:]) >= 0 {
				continue
			}
			if latest, _ := rs.payloads.lookup(*key); latest != nil {
				rows = append(rows, payloadRow{*key, latest})
			}
		}
	}
	slices.SortFunc(rows, func(a, b payloadRow) int { return bytes.Compare(a.key[:], b.key[:]) })
	rows = slices.CompactFunc(rows, func(a, b payloadRow) bool { return a.key == b.key })
	return rows[:min(len(rows), keyPageRows)], len(rows) > keyPageRows, nil
}

// mustRead returns v. It panics if the read failed, because Apply cannot continue then.
func mustRead[T any](v T, err error) T {
	if err != nil {
		panic(fmt.Sprintf("ledger: reading a row from the checkpoint: %v", err))
	}
	return v
}
