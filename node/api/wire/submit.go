package wire

import (
	"bytes"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// SubmitRequest is quorate.v1.SubmitRequest.
type SubmitRequest struct {
	Seq uint64
	By  string
	// Tasks holds lists of tasks, which are concatenated when encoding. Decoding produces a single
	// list and stops at api.MaxBatch+1 tasks, which is enough for the node to reject an oversized
	// batch.
	Tasks [][]api.TaskSpec
}

// SubmitResponse is quorate.v1.SubmitResponse.
type SubmitResponse struct {
	Seq      uint64
	Verdicts []api.SubmitVerdict
}

// Received returns the tasks of a decoded request.
func (m *SubmitRequest) Received() []api.TaskSpec {
	if len(m.Tasks) == 0 { // an empty message is never decoded
		return nil
	}
	return m.Tasks[0]
}

func (m *SubmitRequest) append(dst []byte) ([]byte, error) {
	w := writer{b: dst}
	w.number(1, m.Seq)
	for _, list := range m.Tasks {
		for i := range list {
			s := &list[i]
			if s.Deadline == nil && s.NotBefore == nil && s.RetryPolicy == nil && s.Limit == nil {
				at := w.open(2)
				w.spec(s)
				w.close(at)
				continue
			}
			b, err := proto.Marshal(messageOf(s))
			if err != nil {
				return nil, err
			}
			w.message(2, b)
		}
	}
	w.text(3, m.By)
	return w.b, w.err()
}

// spec writes a task that has no timestamps, retry policy or limit.
func (w *writer) spec(s *api.TaskSpec) {
	w.text(1, s.Action)
	w.text(2, s.Target)
	w.bytes(3, s.Input)
	w.text(4, s.IdempotencyKey)
	w.text(5, s.Priority)
	w.text(6, s.Guarantee)
	w.double(7, s.LeaseSeconds)
	w.text(8, s.FleetID)
	w.text(9, s.Description)
	w.bytes(10, s.Context)
	for _, id := range s.After {
		w.item(13, id)
	}
	w.bool(15, s.Reversible)
	w.bytes(16, s.Rollback)
	w.bytes(17, s.Verify)
	w.bytes(18, s.Approval)
	w.bytes(19, s.Compliance)
	w.text(20, s.SessionID)
	w.text(21, s.ParentTaskID)
	w.bytes(22, s.Snapshot)
	w.text(23, s.OnDependencyFailure)
	w.text(24, s.Traceparent)
	w.bytes(25, s.Gate)
	w.double(26, s.AttemptTimeoutSeconds)
	w.text(27, s.Affinity)
	w.double(28, s.AffinityWaitSeconds)
	w.text(30, s.Tracestate)
	w.text(31, s.CreatorTaskID)
	w.text(32, s.Customer)
}

func (m *SubmitRequest) read(b []byte) error {
	*m = SubmitRequest{}
	list := make([]api.TaskSpec, countFields(b, 2<<3|lengthDelimited, api.MaxBatch+1))
	m.Tasks = [][]api.TaskSpec{list}
	f := fields{b: bytes.Clone(b)}
	for f.next() {
		switch f.tag {
		case 1<<3 | number:
			m.Seq = f.num
		case 2<<3 | lengthDelimited:
			if len(list) == 0 {
				continue
			}
			if err := readSpec(&list[0], f.val); err != nil {
				return err
			}
			list = list[1:]
		case 3<<3 | lengthDelimited:
			m.By = f.text()
		}
	}
	return f.err
}

func readSpec(s *api.TaskSpec, b []byte) error {
	f := fields{b: b}
	for f.next() {
		switch f.tag {
		case 1<<3 | lengthDelimited:
			s.Action = f.text()
		case 2<<3 | lengthDelimited:
			s.Target = f.text()
		case 3<<3 | lengthDelimited:
			s.Input = f.bytes()
		case 4<<3 | lengthDelimited:
			s.IdempotencyKey = f.text()
		case 5<<3 | lengthDelimited:
			s.Priority = f.text()
		case 6<<3 | lengthDelimited:
			s.Guarantee = f.text()
		case 7<<3 | fixed64:
			s.LeaseSeconds = f.double()
		case 8<<3 | lengthDelimited:
			s.FleetID = f.text()
		case 9<<3 | lengthDelimited:
			s.Description = f.text()
		case 10<<3 | lengthDelimited:
			s.Context = f.bytes()
		case 11<<3 | lengthDelimited:
			if !readTime(&s.Deadline, f.val) {
				return unmarshalSpec(s, b)
			}
		case 12<<3 | lengthDelimited:
			if !readTime(&s.NotBefore, f.val) {
				return unmarshalSpec(s, b)
			}
		case 14<<3 | lengthDelimited, 29<<3 | lengthDelimited: // the retry policy and the limit
			return unmarshalSpec(s, b)
		default:
			readRest(s, &f)
		}
	}
	return f.err
}

// unmarshalSpec uses the generated code, which copies the input.
func unmarshalSpec(s *api.TaskSpec, b []byte) error {
	var t pb.TaskSpec
	err := proto.Unmarshal(b, &t)
	*s = specOf(&t)
	return err
}

// readTime decodes a timestamp. It returns false if that is invalid, or must be merged with an earlier one.
func readTime(field **time.Time, b []byte) bool {
	var t timestamppb.Timestamp
	if *field != nil || proto.Unmarshal(b, &t) != nil {
		return false
	}
	*field = timeOf(&t)
	return true
}

// readRest decodes the rarely used fields.
func readRest(s *api.TaskSpec, f *fields) {
	switch f.tag {
	case 13<<3 | lengthDelimited:
		s.After = append(s.After, f.text())
	case 15<<3 | number:
		s.Reversible = f.num != 0
	case 16<<3 | lengthDelimited:
		s.Rollback = f.bytes()
	case 17<<3 | lengthDelimited:
		s.Verify = f.bytes()
	case 18<<3 | lengthDelimited:
		s.Approval = f.bytes()
	case 19<<3 | lengthDelimited:
		s.Compliance = f.bytes()
	case 20<<3 | lengthDelimited:
		s.SessionID = f.text()
	case 21<<3 | lengthDelimited:
		s.ParentTaskID = f.text()
	case 22<<3 | lengthDelimited:
		s.Snapshot = f.bytes()
	case 23<<3 | lengthDelimited:
		s.OnDependencyFailure = f.text()
	case 24<<3 | lengthDelimited:
		s.Traceparent = f.text()
	case 25<<3 | lengthDelimited:
		s.Gate = f.bytes()
	case 26<<3 | fixed64:
		s.AttemptTimeoutSeconds = f.double()
	case 27<<3 | lengthDelimited:
		s.Affinity = f.text()
	case 28<<3 | fixed64:
		s.AffinityWaitSeconds = f.double()
	case 30<<3 | lengthDelimited:
		s.Tracestate = f.text()
	case 31<<3 | lengthDelimited:
		s.CreatorTaskID = f.text()
	case 32<<3 | lengthDelimited:
		s.Customer = f.text()
	}
}

// from fills m from the generated type.
func (m *SubmitRequest) from(x *pb.SubmitRequest) {
	list := make([]api.TaskSpec, min(len(x.Tasks), api.MaxBatch+1))
	for i := range list {
		list[i] = specOf(x.Tasks[i])
	}
	*m = SubmitRequest{Seq: x.Seq, By: x.By, Tasks: [][]api.TaskSpec{list}}
}

func (m *SubmitResponse) append(dst []byte) ([]byte, error) {
	w := writer{b: dst}
	w.number(1, m.Seq)
	for i := range m.Verdicts {
		v := &m.Verdicts[i]
		at := w.open(2)
		w.text(1, v.TaskID)
		w.text(2, v.State)
		w.bool(3, v.Replayed)
		if v.Error != nil {
			b, err := proto.Marshal(ProblemOf(v.Error))
			if err != nil {
				return nil, err
			}
			w.message(4, b)
		}
		w.close(at)
	}
	return w.b, w.err()
}

func (m *SubmitResponse) read(b []byte) error {
	*m = SubmitResponse{Verdicts: make([]api.SubmitVerdict, countFields(b, 2<<3|lengthDelimited, len(b)))}
	keep := arena{left: len(b)}
	list := m.Verdicts
	f := fields{b: b}
	for f.next() {
		switch f.tag {
		case 1<<3 | number:
			m.Seq = f.num
		case 2<<3 | lengthDelimited:
			if err := readVerdict(&list[0], f.val, &keep); err != nil {
				return err
			}
			list = list[1:]
		}
	}
	return f.err
}

func readVerdict(v *api.SubmitVerdict, b []byte, keep *arena) error {
	f := fields{b: b}
	for f.next() {
		switch f.tag {
		case 1<<3 | lengthDelimited:
			f.val = keep.copy(f.val)
			v.TaskID = f.text()
		case 2<<3 | lengthDelimited:
			if v.State = stateName(f.val); v.State == "" {
				f.val = keep.copy(f.val)
				v.State = f.text()
			}
		case 3<<3 | number:
			v.Replayed = f.num != 0
		case 4<<3 | lengthDelimited:
			var p pb.Problem
			if err := proto.Unmarshal(f.val, &p); err != nil {
				return err
			}
			v.Error = ErrorOf(&p)
		}
	}
	return f.err
}

// stateName returns the name of a common initial state without allocating, or "" for any other
// state.
func stateName(b []byte) string {
	switch string(b) {
	case "ready":
		return "ready"
	case "submitted":
		return "submitted"
	}
	return ""
}

// message converts m to the generated type.
func (m *SubmitResponse) message() *pb.SubmitResponse {
	x := &pb.SubmitResponse{Seq: m.Seq, Verdicts: make([]*pb.SubmitVerdict, len(m.Verdicts))}
	for i := range m.Verdicts {
		v := &m.Verdicts[i]
		x.Verdicts[i] = &pb.SubmitVerdict{TaskId: v.TaskID, State: v.State, Replayed: v.Replayed, Problem: ProblemOf(v.Error)}
	}
	return x
}
