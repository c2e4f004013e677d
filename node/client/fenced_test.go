package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
)

// brief is a session that ends immediately, optionally after a welcome.
type brief struct {
	welcomed bool
	end      error
}

func (*brief) Send(*wire.SessionRequest) error { return nil }
func (*brief) CloseRequest() error             { return nil }
func (*brief) CloseResponse() error            { return nil }

func (b *brief) Receive() (*wire.SessionResponse, error) {
	if !b.welcomed {
		return nil, b.end
	}
	b.welcomed = false
	m := &wire.SessionResponse{}
	m.Welcome = &pb.Welcome{NodeId: "n"}
	return m, nil
}

// A hello that a node handles after the agent gave up can fence the agent's next session, so the
// agent reconnects. A second fencing means that another process uses its ID.
func TestFencedByOwnDelayedHello(t *testing.T) {
	lost, fenced := errors.New("connection lost"), api.Errorf(409, 2, "session_fenced", api.RetryNo, "connected again")
	for name, sessions := range map[string][]brief{
		"another process":                 {{true, fenced}},
		"after a break":                   {{true, lost}, {true, fenced}},
		"after a hello without an answer": {{true, lost}, {false, lost}, {true, fenced}, {true, fenced}},
		"after two":                       {{false, lost}, {false, lost}, {true, fenced}, {true, lost}, {true, fenced}, {true, fenced}},
		"after a refusal":                 {{false, api.Errorf(503, 5, "no_leader", api.RetryLater, "later")}, {true, fenced}},
		"after a restore":                 {{true, lost}, {false, api.Errorf(403, 2, "bad_resume_token", api.RetryNo, "unknown token")}, {true, fenced}},
	} {
		synctest.Test(t, func(t *testing.T) {
			opened := 0
			cfg := WorkConfig{Manifest: api.Manifest{AgentID: "a"}, Handler: func(context.Context, *Task) (any, error) { return nil, nil }}
			err := WorkOver(t.Context(), cfg, func(context.Context) (Link, error) {
				opened++
				return &sessions[opened-1], nil
			})
			if !errors.Is(err, fenced) || opened != len(sessions) {
				t.Errorf("%s: %v after %d of %d sessions", name, err, opened, len(sessions))
			}
		})
	}
}
