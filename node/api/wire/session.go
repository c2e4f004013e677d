package wire

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// SessionRequest is quorate.v1.SessionRequest. The embedded message holds every field except the
// settlements.
type SessionRequest struct {
	pb.SessionRequest
	// Settle holds the settlements. Decoding stops at api.MaxBatch+1 of them, which is enough for
	// the node to reject an oversized batch.
	Settle []api.Settlement
}

// SessionResponse is quorate.v1.SessionResponse. The embedded message holds every field except the
// tasks.
type SessionResponse struct {
	pb.SessionResponse
	Tasks []api.Lease
}

// Numbers of the fields that dominate a busy session's traffic.
const (
	requestSettle = 5
	responseTasks = 2
)

func (m *SessionRequest) append(dst []byte) ([]byte, error) {
	dst, err := proto.MarshalOptions{}.MarshalAppend(dst, &m.SessionRequest)
	if err != nil {
		return nil, err
	}
	w := writer{b: dst}
	for i := range m.Settle {
		s := &m.Settle[i]
		at := w.open(requestSettle)
		w.text(1, s.TaskID)
		w.number(2, s.Epoch)
		w.bool(3, s.Verdict != "complete")
		w.bytes(4, s.Result)
		w.text(5, s.Error)
		w.bool(6, s.NoRetry)
		w.bool(7, inDoubt(s))
		w.bool(8, s.NotDone)
		w.bool(9, s.Verdict == api.VerdictRelease)
		w.double(10, s.RetryAfterSeconds)
		w.bool(11, s.Unreadable)
		w.bool(12, s.Outage)
		w.text(13, s.OutputPatch)
		w.bool(14, s.Limited)
		w.close(at)
	}
	return w.b, w.err()
}

func (m *SessionRequest) read(b []byte) error {
	n := countFields(b, requestSettle<<3|lengthDelimited, api.MaxBatch+1)
	if m.Settle = nil; n == 0 {
		return proto.Unmarshal(b, &m.SessionRequest)
	}
	list := make([]api.Settlement, 0, n)
	rest, err := split(bytes.Clone(b), requestSettle, func(v []byte) error {
		if len(list) == n {
			return nil
		}
		list = append(list, api.Settlement{})
		return readSettlement(&list[len(list)-1], v)
	})
	if err != nil {
		return err
	}
	m.Settle = list
	return proto.Unmarshal(rest, &m.SessionRequest)
}

func readSettlement(s *api.Settlement, b []byte) error {
	var failed, doubt, release bool
	f := fields{b: b}
	for f.next() {
		switch f.tag {
		case 1<<3 | lengthDelimited:
			s.TaskID = f.text()
		case 2<<3 | number:
			s.Epoch = f.num
		case 3<<3 | number:
			failed = f.num != 0
		case 4<<3 | lengthDelimited:
			s.Result = f.bytes()
		case 5<<3 | lengthDelimited:
			s.Error = f.text()
		case 6<<3 | number:
			s.NoRetry = f.num != 0
		case 7<<3 | number:
			doubt = f.num != 0
		case 8<<3 | number:
			s.NotDone = f.num != 0
		case 9<<3 | number:
			release = f.num != 0
		case 10<<3 | fixed64:
			s.RetryAfterSeconds = f.double()
		case 11<<3 | number:
			s.Unreadable = f.num != 0
		case 12<<3 | number:
			s.Outage = f.num != 0
		case 13<<3 | lengthDelimited:
			s.OutputPatch = f.text()
		case 14<<3 | number:
			s.Limited = f.num != 0
		}
	}
	s.Verdict = verdictOf(failed || s.NotDone, doubt, release)
	return f.err
}

// inDoubt returns the in_doubt field. It is set for a release too, because an older node
// ignores the release field and would otherwise assume that the effect did not happen.
func inDoubt(s *api.Settlement) bool {
	return s.Verdict == api.VerdictUnknown || s.Verdict == api.VerdictRelease && !s.NotDone
}

func verdictOf(failed, doubt, release bool) string {
	switch {
	case release:
		return api.VerdictRelease
	case doubt:
		return "unknown"
	case failed:
		return "fail"
	}
	return "complete"
}

func (m *SessionResponse) append(dst []byte) ([]byte, error) {
	dst, err := proto.MarshalOptions{}.MarshalAppend(dst, &m.SessionResponse)
	if err != nil {
		return nil, err
	}
	w := writer{b: dst, replaceInvalid: true}
	for i := range m.Tasks {
		l := &m.Tasks[i]
		if l.Deadline != nil || l.Checkpoint != nil || l.Handoff != nil || l.Pitfalls != nil {
			b, err := proto.Marshal(taskOf(l))
			if err != nil {
				return nil, err
			}
			w.message(responseTasks, b)
			continue
		}
		at := w.open(responseTasks)
		w.lease(l)
		w.close(at)
	}
	return w.b, w.err()
}

// lease writes a task that has no deadline, checkpoint, handoff or pitfalls.
func (w *writer) lease(l *api.Lease) {
	w.text(1, l.TaskID)
	w.number(2, l.Epoch)
	w.text(3, l.FleetID)
	w.text(4, l.Action)
	w.text(5, l.Target)
	w.text(6, l.Description)
	w.bytes(7, l.Input)
	w.bytes(8, l.Context)
	w.text(9, l.Priority)
	w.text(10, l.Guarantee)
	w.number(11, uint64(int64(int32(l.Attempt))))
	w.double(12, l.LeaseSeconds)
	w.text(13, l.IdempotencyKey)
	w.text(15, l.SessionID)
	w.text(16, l.ParentTaskID)
	w.text(20, l.Traceparent)
	w.double(21, l.AttemptTimeoutSeconds)
	w.text(22, l.Affinity)
	w.text(23, l.Tracestate)
	w.number(24, uint64(int32(l.LedgerFormat)))
	w.number(25, uint64(unixMicros(l.ExpiresAt)))
	w.text(26, l.Customer)
}

func (m *SessionResponse) read(b []byte) error {
	n := countFields(b, responseTasks<<3|lengthDelimited, len(b))
	if m.Tasks = nil; n == 0 {
		return proto.Unmarshal(b, &m.SessionResponse)
	}
	list := make([]api.Lease, 0, n)
	keep := arena{left: len(b)}
	rest, err := split(b, responseTasks, func(v []byte) error {
		list = append(list, api.Lease{})
		return readLease(&list[len(list)-1], keep.copy(v))
	})
	if err != nil {
		return err
	}
	m.Tasks = list
	return proto.Unmarshal(rest, &m.SessionResponse)
}

func readLease(l *api.Lease, b []byte) error {
	f := fields{b: b}
	for f.next() {
		switch f.tag {
		case 1<<3 | lengthDelimited:
			l.TaskID = f.text()
		case 2<<3 | number:
			l.Epoch = f.num
		case 3<<3 | lengthDelimited:
			l.FleetID = f.text()
		case 4<<3 | lengthDelimited:
			l.Action = f.text()
		case 5<<3 | lengthDelimited:
			l.Target = f.text()
		case 6<<3 | lengthDelimited:
			l.Description = f.text()
		case 7<<3 | lengthDelimited:
			l.Input = f.bytes()
		case 8<<3 | lengthDelimited:
			l.Context = f.bytes()
		case 9<<3 | lengthDelimited:
			l.Priority = f.text()
		case 10<<3 | lengthDelimited:
			l.Guarantee = f.text()
		case 11<<3 | number:
			l.Attempt = int(int32(f.num))
		case 12<<3 | fixed64:
			l.LeaseSeconds = f.double()
		case 13<<3 | lengthDelimited:
			l.IdempotencyKey = f.text()
		case 15<<3 | lengthDelimited:
			l.SessionID = f.text()
		case 16<<3 | lengthDelimited:
			l.ParentTaskID = f.text()
		case 20<<3 | lengthDelimited:
			l.Traceparent = f.text()
		case 21<<3 | fixed64:
			l.AttemptTimeoutSeconds = f.double()
		case 22<<3 | lengthDelimited:
			l.Affinity = f.text()
		case 23<<3 | lengthDelimited:
			l.Tracestate = f.text()
		case 26<<3 | lengthDelimited:
			l.Customer = f.text()
		case 24<<3 | number:
			l.LedgerFormat = int(int32(f.num))
		case 25<<3 | number:
			l.ExpiresAt = timeOfMicros(int64(f.num))
		case 14<<3 | lengthDelimited, 17<<3 | lengthDelimited, 18<<3 | lengthDelimited, 19<<3 | lengthDelimited: // nested messages
			var t pb.Task
			err := proto.Unmarshal(b, &t)
			*l = leaseOf(&t)
			return err
		}
	}
	return f.err
}

// split calls each for every occurrence of field in b, and returns the remaining fields still
// encoded.
func split(b []byte, field uint64, each func(v []byte) error) (rest []byte, err error) {
	f := fields{b: b}
	for {
		before := f.b
		if !f.next() {
			return rest, f.err
		}
		if f.tag != field<<3|lengthDelimited {
			rest = append(rest, before[:len(before)-len(f.b)]...)
		} else if err := each(f.val); err != nil {
			return nil, err
		}
	}
}
