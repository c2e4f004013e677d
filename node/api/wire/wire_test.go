package wire

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// fill sets every field of m to a distinct value, with two elements per list and strings of length
// size. Unless nested is set, it omits the rarely used nested messages.
func fill(m protoreflect.Message, n *int, size int, nested bool) {
	one := func(f protoreflect.FieldDescriptor, list func() protoreflect.Message) protoreflect.Value {
		*n++
		switch f.Kind() {
		case protoreflect.StringKind:
			return protoreflect.ValueOfString(fmt.Sprint("é", *n) + strings.Repeat("x", size))
		case protoreflect.BytesKind:
			return protoreflect.ValueOfBytes([]byte(strings.Repeat("b", size) + fmt.Sprint(*n)))
		case protoreflect.BoolKind:
			return protoreflect.ValueOfBool(true)
		case protoreflect.DoubleKind:
			return protoreflect.ValueOfFloat64(float64(*n) + 0.5)
		case protoreflect.Int32Kind:
			if f.Name() == "nanos" {
				return protoreflect.ValueOfInt32(int32(*n))
			}
			return protoreflect.ValueOfInt32(int32(-*n))
		case protoreflect.Int64Kind:
			return protoreflect.ValueOfInt64(int64(*n))
		case protoreflect.Uint32Kind:
			return protoreflect.ValueOfUint32(uint32(*n))
		case protoreflect.Uint64Kind:
			return protoreflect.ValueOfUint64(uint64(*n) << 40)
		}
		x := list()
		fill(x, n, size, nested)
		return protoreflect.ValueOfMessage(x)
	}
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		f := all.Get(i)
		switch {
		case f.IsList():
			l := m.Mutable(f).List()
			for range 2 {
				l.Append(one(f, func() protoreflect.Message { return l.NewElement().Message() }))
			}
		case f.Kind() == protoreflect.MessageKind && !nested:
		default:
			m.Set(f, one(f, func() protoreflect.Message { return m.NewField(f).Message() }))
		}
	}
}

// sessionMessage is a session message that exposes its protobuf library form.
type sessionMessage interface{ message() proto.Message }

type request struct{ *SessionRequest }

func (m request) message() proto.Message { return m.SessionRequest.message() }

type response struct{ *SessionResponse }

func (m response) message() proto.Message { return m.SessionResponse.message() }

// Proto and the protobuf library decode each other's fully populated messages identically.
func TestSameAsTheLibrary(t *testing.T) {
	for _, size := range []int{0, 30, 200, 20_000} { // lengths of one, two and three bytes
		for _, nested := range []bool{false, true} {
			a, b := &SessionRequest{}, &SessionResponse{}
			across(t, &pb.SessionRequest{}, a, request{a}, size, nested)
			across(t, &pb.SessionResponse{}, b, response{b}, size, nested)
		}
	}
}

// normalizeVerdicts gives each settlement the flags that encode its one verdict.
func normalizeVerdicts(m proto.Message) {
	r, _ := m.(*pb.SessionRequest)
	for _, s := range r.GetSettle() {
		if s.Failed = s.Failed || s.InDoubt || s.NotDone || s.Release; s.Release {
			s.InDoubt = !s.NotDone
		}
	}
}

func across(t *testing.T, want proto.Message, ours any, seen sessionMessage, size int, nested bool) {
	t.Helper()
	n := 0
	fill(want.ProtoReflect(), &n, size, nested)
	normalizeVerdicts(want)
	theirs, err := proto.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	if err := (Proto{}).Unmarshal(theirs, ours); err != nil {
		t.Fatal(err)
	}
	clear(theirs) // Connect reuses the buffer
	if got := seen.message(); !proto.Equal(got, want) {
		t.Errorf("size %d, nested %t: read as %.2000v", size, nested, got)
	}
	b, err := Proto{}.MarshalAppend([]byte("before"), ours)
	if err != nil {
		t.Fatal(err)
	}
	b = b[len("before"):]
	back := want.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(b, back); err != nil || !proto.Equal(back, want) || len(b) != len(theirs) {
		t.Errorf("size %d, nested %t: %v, written as %.2000v", size, nested, err, back)
	}
}

// asLists converts a request to the client's form, split into two lists.
func asLists(x *pb.SubmitRequest) *SubmitRequest {
	m := &SubmitRequest{}
	m.from(x)
	list := m.Received()
	m.Tasks = [][]api.TaskSpec{list[:1], list[1:]}
	return m
}

func TestSubmitSameAsTheLibrary(t *testing.T) {
	for _, size := range []int{0, 30, 200, 20_000} {
		for _, nested := range []bool{false, true} {
			n := 0
			x := &pb.SubmitRequest{}
			fill(x.ProtoReflect(), &n, size, nested)
			ours, err := Proto{}.Marshal(asLists(x))
			if err != nil {
				t.Fatal(err)
			}
			back := &pb.SubmitRequest{}
			if err := proto.Unmarshal(ours, back); err != nil || !proto.Equal(back, x) {
				t.Errorf("size %d, nested %t: %v, written as %.2000v", size, nested, err, back)
			}
			var m, want SubmitRequest
			if err := (Proto{}).Unmarshal(ours, &m); err != nil {
				t.Fatal(err)
			}
			clear(ours)
			if want.from(x); !reflect.DeepEqual(m, want) {
				t.Errorf("size %d, nested %t: read as %+v", size, nested, m)
			}
			answers(t, size, nested)
		}
	}
}

func answers(t *testing.T, size int, nested bool) {
	t.Helper()
	n := 0
	x := &pb.SubmitResponse{}
	fill(x.ProtoReflect(), &n, size, nested)
	b, err := proto.Marshal(x)
	if err != nil {
		t.Fatal(err)
	}
	var m SubmitResponse
	if err := (Proto{}).Unmarshal(b, &m); err != nil {
		t.Fatal(err)
	}
	clear(b)
	ours, err := Proto{}.Marshal(&m)
	back := &pb.SubmitResponse{}
	if err != nil || proto.Unmarshal(ours, back) != nil || !proto.Equal(back, x) || !proto.Equal(m.message(), x) {
		t.Errorf("size %d, nested %t: %v, response encoded as %v", size, nested, err, back)
	}
}

// A task that an older node stored with invalid UTF-8 still reaches its agent.
func TestStoredText(t *testing.T) {
	bad := "Gr\xf6\xdfe"
	now := time.Now()
	for _, l := range []api.Lease{{Target: bad}, {Target: bad, FleetID: bad, Action: bad, Description: bad, SessionID: bad, IdempotencyKey: bad, Deadline: &now,
		Checkpoint: &api.Checkpoint{AgentID: bad}}} {
		b, err := Proto{}.Marshal(&SessionResponse{Tasks: []api.Lease{l}})
		var m SessionResponse
		if err != nil || (Proto{}).Unmarshal(b, &m) != nil || m.Tasks[0].Target != "Gr\uFFFDe" {
			t.Errorf("%+v, %v", m.Tasks, err)
		}
		if _, err := PlainJSON.Marshal(&SessionResponse{Tasks: []api.Lease{l}}); err != nil {
			t.Error(err)
		}
	}
}

// Both sender and receiver reject invalid UTF-8.
func TestBadText(t *testing.T) {
	for _, m := range []any{&SubmitRequest{Tasks: [][]api.TaskSpec{{{Action: "\xff"}}}}, &SubmitRequest{Tasks: [][]api.TaskSpec{{{After: []string{"\xff"}}}}},
		&SubmitResponse{Verdicts: []api.SubmitVerdict{{TaskID: "\xff"}}}, &SessionRequest{Settle: []api.Settlement{{Error: "\xff"}}}} {
		if b, err := (Proto{}).Marshal(m); err == nil {
			t.Errorf("%T was written: %x", m, b)
		}
	}
	for _, m := range []any{&SubmitRequest{}, &SubmitResponse{}, &SessionResponse{}} {
		if err := (Proto{}).Unmarshal([]byte{2<<3 | 2, 3, 1<<3 | 2, 1, 0xff}, m); err == nil {
			t.Errorf("%T was read", m)
		}
	}
}

// Decoding stops one task past the batch limit, however many tasks the message holds.
func TestTooMany(t *testing.T) {
	b := bytes.Repeat([]byte{2<<3 | 2, 0}, 1<<20)
	var m SubmitRequest
	if err := (Proto{}).Unmarshal(b, &m); err != nil || len(m.Received()) != api.MaxBatch+1 {
		t.Errorf("%d tasks, %v", len(m.Received()), err)
	}
	b = bytes.Repeat([]byte{5<<3 | 2, 0}, 1<<20)
	var s SessionRequest
	if err := (Proto{}).Unmarshal(b, &s); err != nil || len(s.Settle) != api.MaxBatch+1 {
		t.Errorf("%d settlements, %v", len(s.Settle), err)
	}
}

func TestJSON(t *testing.T) {
	var m SubmitRequest
	if err := UTF8JSON.Unmarshal([]byte(`{"seq":"7","tasks":[{"action":"do","input":"e30="}],"newer":1}`), &m); err != nil || m.Seq != 7 || string(m.Received()[0].Input) != "{}" {
		t.Errorf("%+v, %v", m, err)
	}
	b, err := PlainJSON.Marshal(&SubmitResponse{Seq: 7, Verdicts: []api.SubmitVerdict{{TaskID: "t1"}}})
	if err != nil || !json.Valid(b) || !bytes.Contains(b, []byte(`"t1"`)) {
		t.Errorf("%s, %v", b, err)
	}
}

// FuzzRead checks that the decoder accepts the same input as the protobuf library, with the same
// result.
func FuzzRead(f *testing.F) {
	for _, m := range []proto.Message{&pb.SubmitRequest{}, &pb.SessionRequest{}, &pb.SessionResponse{}, &pb.SubmitResponse{}} {
		n := 0
		fill(m.ProtoReflect(), &n, 1, true)
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte{2<<3 | 2, 2, 11<<3 | 2, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		in, out := &SessionRequest{}, &SessionResponse{}
		fuzzed(t, b, &pb.SessionRequest{}, in, request{in})
		fuzzed(t, b, &pb.SessionResponse{}, out, response{out})
		var x pb.SubmitRequest
		var got, want SubmitRequest
		theirs, ours := proto.Unmarshal(b, &x), Proto{}.Unmarshal(b, &got)
		if (theirs == nil) != (ours == nil) {
			t.Fatalf("got error %v, the protobuf library returns %v", ours, theirs)
		}
		if theirs != nil {
			return
		}
		want.from(&x)
		if got.Seq != want.Seq || got.By != want.By || len(got.Received()) != len(want.Received()) {
			t.Fatalf("%+v, the library reads %+v", got, want)
		}
		for i, s := range got.Received() {
			if w := want.Received()[i]; !proto.Equal(messageOf(&s), messageOf(&w)) {
				t.Fatalf("%+v, the library reads %+v", s, w)
			}
		}
	})
}

func fuzzed(t *testing.T, b []byte, want proto.Message, ours any, seen sessionMessage) {
	theirs, err := proto.Unmarshal(b, want), Proto{}.Unmarshal(b, ours)
	if (theirs == nil) != (err == nil) {
		t.Fatalf("%T: got error %v, the protobuf library returns %v", want, err, theirs)
	}
	if theirs != nil || len(b) > api.MaxBatch {
		return
	}
	normalizeVerdicts(want)
	if got, want := known(t, seen.message()), known(t, want); !proto.Equal(got, want) {
		t.Fatalf("%v, the library reads %v", got, want)
	}
}

// known returns m without unknown fields, which the decoder discards.
func known(t *testing.T, m proto.Message) proto.Message {
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	x := m.ProtoReflect().New().Interface()
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, x); err != nil {
		t.Fatal(err)
	}
	return x
}
