package client

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/wire"
)

// lateTasks is a session whose tasks arrive after the worker has closed its side.
type lateTasks struct {
	brief
	closed context.Context
	close  context.CancelFunc
	tasks  []api.Lease
	sent   func(*wire.SessionRequest)
}

func (l *lateTasks) Send(m *wire.SessionRequest) error {
	l.sent(m)
	return nil
}

func (l *lateTasks) CloseRequest() error {
	l.close()
	return nil
}

func (l *lateTasks) Receive() (*wire.SessionResponse, error) {
	if l.welcomed {
		return l.brief.Receive()
	}
	<-l.closed.Done()
	if l.tasks == nil {
		return nil, io.EOF
	}
	m := &wire.SessionResponse{Tasks: l.tasks}
	l.tasks = nil
	return m, nil
}

// A node expires the leases that a hello omits, which uses an attempt.
func TestHelloListsTheLeasesToReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var listed, returned int
		count := func(m *wire.SessionRequest) {
			stop()
			listed += len(m.Hello.GetHeld())
			returned += len(m.Returned)
		}
		tasks := []api.Lease{{TaskID: "t1", Epoch: 1}}
		cfg := WorkConfig{Manifest: api.Manifest{AgentID: "a"}, Handler: func(context.Context, *Task) (any, error) { return nil, nil }}
		err := WorkOver(ctx, cfg, func(ctx context.Context) (Link, error) {
			link := &lateTasks{brief: brief{welcomed: true}, tasks: tasks, sent: count}
			link.closed, link.close = context.WithCancel(ctx)
			tasks = nil
			return link, nil
		})
		if err != nil || listed != 1 || returned != 1 {
			t.Errorf("listed %d leases and returned %d, error %v; want one of each", listed, returned, err)
		}
	})
}
