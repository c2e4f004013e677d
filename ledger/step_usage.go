package ledger

import "crypto/sha256"

// prefixStepBytes starts the row with the total size of a fleet's step values and files in this shard, for its quota.
// The key continues with a hash of the fleet's name. No command depends on the row.
const prefixStepBytes = 'F'

func stepBytesKey(fleet string) (k payloadKey) {
	h := sha256.Sum256([]byte(fleet))
	k[0] = prefixStepBytes
	copy(k[1:], h[:])
	return k
}

// StepBytes returns the size of the step values and files of a fleet's tasks, finished or not.
func (t *Tasks) StepBytes(fleet string) (int64, error) {
	b, err := t.readRow(stepBytesKey(fleet))
	if b == nil || err != nil {
		return 0, wrapCold(t.shard, err)
	}
	r := newReader(b)
	n := r.int()
	return n, wrapCold(t.shard, r.end())
}

// countStepBytes adds to the size of a task's values and files, and to its fleet's total.
func (t *Tasks) countStepBytes(e *entry, values, files int64) {
	e.steps.bytes += values
	e.steps.fileBytes += files
	if values+files == 0 {
		return
	}
	var row []byte
	if total := mustRead(t.StepBytes(e.class.fleet)) + values + files; total != 0 {
		row = appendInt(nil, total)
	}
	t.payloads.set(stepBytesKey(e.class.fleet), row)
}
