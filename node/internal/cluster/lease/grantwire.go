package lease

import (
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// Nodes exchange leases in binary, because at saturation most leases cross nodes and JSON would
// cost about 7% of the CPU. Each lease is encoded as its ID (16 bytes) and three uvarints: epoch,
// isolation<<34 | has steps<<33 | attempt<<1 | logged, and duration in milliseconds. Steal details are omitted;
// MethodMove carries them.

// grantHasSteps is set only since ledger format 3, because earlier releases reject it.
const grantHasSteps = 1 << 33

// grantIsolationShift is the bit offset of the isolation, which no task has before ledger format 6.
const grantIsolationShift = 34

// maxGrantBytes is the maximum encoded size of MaxLeases leases.
const maxGrantBytes = MaxLeases * (len(ledger.TaskID{}) + 3*binary.MaxVarintLen64)

// usualGrantBytes is the typical encoded size of a lease, with a six-byte epoch and a three-byte
// duration.
const usualGrantBytes = len(ledger.TaskID{}) + 12

// AppendGrants appends the wire encoding of list to dst.
func AppendGrants(dst []byte, list []WireGrant) []byte {
	dst = slices.Grow(dst, len(list)*usualGrantBytes)
	for i := range list {
		g := &list[i]
		flags := uint64(g.Isolation)<<grantIsolationShift | uint64(g.Attempt)<<1
		if g.Logged {
			flags |= 1
		}
		if g.HasSteps {
			flags |= grantHasSteps
		}
		dst = binary.AppendUvarint(append(dst, g.ID[:]...), g.Epoch)
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, flags), uint64(max(g.LeaseMillis, 0)))
	}
	return dst
}

// ReadGrants decodes the output of [AppendGrants]. It rejects malformed input and lists longer than
// MaxLeases.
func ReadGrants(b []byte) ([]WireGrant, error) { return ReadGrantsInto([]WireGrant{}, b) }

// ReadGrantsInto is like [ReadGrants], but uses the capacity of an empty list.
func ReadGrantsInto(list []WireGrant, b []byte) ([]WireGrant, error) {
	if len(b) > maxGrantBytes {
		return nil, problem.ErrShort
	}
	list = slices.Grow(list, min(len(b)/(len(ledger.TaskID{})+3), MaxLeases))
	for len(b) > 0 {
		var g WireGrant
		if len(list) == MaxLeases || len(b) < len(g.ID) {
			return nil, problem.ErrShort
		}
		b = b[copy(g.ID[:], b):]
		var v [3]uint64
		for i := range v {
			n, w := binary.Uvarint(b)
			if w <= 0 {
				return nil, problem.ErrShort
			}
			v[i], b = n, b[w:]
		}
		if v[1]>>grantIsolationShift > uint64(task.IsolationAlone) || v[2]>>63 != 0 {
			return nil, problem.ErrShort
		}
		g.Epoch, g.Attempt, g.Logged, g.LeaseMillis = v[0], uint32(v[1]>>1), v[1]&1 != 0, int64(v[2])
		g.HasSteps = v[1]&grantHasSteps != 0
		g.Isolation = task.Isolation(v[1] >> grantIsolationShift)
		list = append(list, g)
	}
	return list, nil
}
