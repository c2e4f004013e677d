package streaming

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/internal/problem"
)

// FuzzSession checks that any message sequence ends the session cleanly or with an error that has a
// layer and code. Credit stays within its limit and other sessions are unaffected. Each input
// message has a one-byte length prefix.
func FuzzSession(f *testing.F) {
	add := func(list ...*pb.SessionRequest) {
		var b []byte
		for _, m := range list {
			one, err := proto.Marshal(m)
			if err != nil || len(one) > 255 {
				f.Fatal(len(one), err)
			}
			b = append(append(b, byte(len(one))), one...)
		}
		f.Add(b)
	}
	held := []*pb.Claim{{TaskId: "t1", Epoch: 1, Progress: []byte("{}")}}
	add(hello("a", 8), &pb.SessionRequest{Credit: 1, Started: held, Progress: held, Returned: held}, &pb.SessionRequest{Drain: true})
	add(hello("a", 0), hello("a", 0))
	add(&pb.SessionRequest{Credit: 1})
	add(hello("a", 1), &pb.SessionRequest{Credit: -1})
	add(hello("a", 1), &pb.SessionRequest{Credit: api.MaxCredit}, &pb.SessionRequest{Credit: 1<<63 - 1})
	add(hello("a", 1), &pb.SessionRequest{SettleSeq: 9, Settle: []*pb.Settlement{{TaskId: "t1", Epoch: 1, Result: []byte("nonsense"), InDoubt: true}, {TaskId: "not an ID"}}})
	f.Fuzz(func(t *testing.T, b []byte) {
		backend := newFake()
		backend.stock = 4
		s := newServer(backend, Config{})
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		d := &scripted{ctx: ctx, script: b}
		err := s.session(ctx, d, d)
		if ctx.Err() != nil {
			t.Fatal("the session does not end")
		}
		if err != nil {
			var e *api.Error
			if problem.From(err) == nil || errors.As(err, &e) && (e.Layer < 1 || e.Layer > 7 || e.Code == "") {
				t.Fatalf("ended with %v", err)
			}
		}
		backend.mu.Lock()
		defer backend.mu.Unlock()
		if backend.mu.closed > 1 || len(backend.mu.sessions) != backend.mu.closed || d.over > api.MaxCredit {
			t.Fatalf("%d sessions, %d closed; %d tasks in a message", len(backend.mu.sessions), backend.mu.closed, d.over)
		}
	})
}

// scripted is an agent that sends messages from a script.
type scripted struct {
	ctx    context.Context
	script []byte
	over   int // the most tasks in one message
}

func (d *scripted) Receive() (*wire.SessionRequest, error) {
	if len(d.script) == 0 || d.ctx.Err() != nil {
		return nil, io.EOF
	}
	n := min(int(d.script[0]), len(d.script)-1)
	m := &wire.SessionRequest{}
	err := wire.Proto{}.Unmarshal(d.script[1:1+n], m)
	d.script = d.script[1+n:]
	if err != nil {
		return nil, io.EOF // the library ends a stream there
	}
	return m, nil
}

func (d *scripted) Send(m *wire.SessionResponse) error {
	d.over = max(d.over, len(m.Tasks))
	return nil
}

func (d *scripted) deaf() {}
func (d *scripted) cut()  {}

func (d *scripted) arrived() func() { return func() {} }
