package streams

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// heartbeat is the longest silence of a stream. The node first checks that it has missed nothing, so that a node
// that is cut off ends its streams.
const heartbeat = 10 * time.Second

// A node without a replica sends long polls to the leader. At most maxPolls wait at once, which leaves room for
// other RPCs. Further readers poll at pollInterval.
const (
	pollWait     = route.AttemptTimeout / 2
	maxPolls     = 1024
	pollInterval = 250 * time.Millisecond
)

// FollowInput is a request for a task's stream.
type FollowInput struct {
	ID    string
	After string // the ID of an event, or empty
	// Progress limits the events to those of a progress ticket, and adds the published values.
	Progress bool
	// Send receives the events. It is called without any when the stream opens, and as a heartbeat.
	Send func([]Event) error
}

// Follow sends a task's events until the end event. If the reader has that already, Follow does not call Send.
func (s *Service) Follow(ctx context.Context, in FollowInput) error {
	id, err := s.TaskID(in.ID)
	if err != nil {
		return err
	}
	if _, ok := parseCursor(id, in.After); !ok {
		return badCursor(in.After)
	}
	if err := s.RequireFormat(ctx, ledger.Format3, "a token stream"); err != nil {
		return err
	}
	var sent time.Time
	for q := (readRequest{ID: id, After: in.After, Sync: true, Progress: progress{Enabled: in.Progress}}); ; {
		_, newLeader := s.Leaders.Of(id.Shard())
		r, err := s.next(ctx, q, newLeader)
		if err != nil {
			return err
		} else if !api.CallerOf(ctx).Sees(r.Fleet) { // the fleet was closed meanwhile
			return problem.NoTask(in.ID)
		} else if ctx.Err() != nil {
			return ctx.Err()
		}
		if in.Progress {
			r.Events = onlyProgress(r.Events)
		}
		if len(r.Events) > 0 {
			if err := s.tasks.NoteContentRead(ctx, id); err != nil {
				return err
			}
		}
		if len(r.Events) > 0 || q.Sync && !r.Ended {
			if err := in.Send(r.Events); err != nil {
				return err
			}
			sent = time.Now()
		}
		if r.Ended {
			return nil
		} else if s.Closing() {
			return problem.NodeClosed()
		}
		q = readRequest{ID: id, After: r.Next, Wait: heartbeat - time.Since(sent), Progress: r.Progress}
		select {
		case <-newLeader:
			q.Sync = true
		default:
			q.Sync = q.Wait <= 0
		}
	}
}

func badCursor(id string) *api.Error {
	return problem.BadParameter.Errorf("%.60q is not the ID of an event of this task's stream", id).WithHint("send the last event's ID unchanged, or omit it to start at the beginning")
}

type readRequest struct {
	ID    ledger.TaskID `json:"id"`
	After string        `json:"after,omitempty"`
	Sync  bool          `json:"sync,omitempty"` // catch up with the other replicas, and do not wait
	Wait  time.Duration `json:"wait,omitempty"`

	Progress progress `json:"progress,omitzero"`
}

// next returns the next events, from the local replica or else from the leader.
func (s *Service) next(ctx context.Context, q readRequest, interrupt <-chan struct{}) (readResponse, error) {
	shard := q.ID.Shard()
	if p, ok := s.Placement(shard); s.TaskShard(shard) != nil && (!ok || slices.Contains(p.Voters, s.ID.RaftID)) {
		if q.Sync {
			if err := s.catchUp(ctx, shard); err != nil {
				return readResponse{}, err
			}
		}
		return s.await(ctx, q, interrupt)
	}
	select {
	case s.polls <- struct{}{}:
		defer func() { <-s.polls }()
	default:
		route.Sleep(ctx, min(q.Wait, pollInterval))
		q.Wait = 0
	}
	return route.QueryLeader(ctx, s.Router, shard, route.MethodStreamRead, q, s.pollHere)
}

func (s *Service) catchUp(ctx context.Context, shard uint32) error {
	ctx, cancel := s.WithCallTimeout(ctx)
	defer cancel()
	return s.WaitCaughtUp(ctx, shard)
}

// pollHere runs on the leader.
func (s *Service) pollHere(ctx context.Context, q readRequest) (readResponse, error) {
	leader, changed := s.Leaders.Of(q.ID.Shard())
	if leader != s.ID.RaftID {
		return readResponse{}, problem.ErrNotLeader
	}
	if q.Wait = min(q.Wait, pollWait); q.Sync {
		if err := s.Barrier(ctx, q.ID.Shard()); err != nil {
			return readResponse{}, err
		}
	}
	return s.await(ctx, q, changed)
}

// await reads from the local replica until there are events, the request's wait has passed or interrupt is closed.
func (s *Service) await(ctx context.Context, q readRequest, interrupt <-chan struct{}) (readResponse, error) {
	c, ok := parseCursor(q.ID, q.After)
	if !ok {
		return readResponse{}, badCursor(q.After)
	}
	if q.Sync {
		s.gather(ctx, q.ID)
		return s.read(q.ID, c, q.Progress, true)
	}
	ctx, cancel := context.WithTimeout(ctx, q.Wait)
	defer cancel()
	for {
		if r, again, err := s.readOrWait(ctx, q.ID, c, q.Progress, interrupt); !again {
			return r, err
		}
	}
}

// readOrWait returns the next events. If there are none it waits, and reports whether there may be some now.
func (s *Service) readOrWait(ctx context.Context, id ledger.TaskID, c cursor, p progress, interrupt <-chan struct{}) (r readResponse, again bool, err error) {
	m := s.TaskShard(id.Shard())
	if m == nil {
		return r, false, problem.ErrNotLeader
	}
	stepChanged, stopSteps := m.Steps.Next(id)
	defer stopSteps()
	textAdded, stopText := s.readers.Next(id)
	defer stopText()
	if r, err = s.read(id, c, p, false); err != nil || len(r.Events) > 0 || r.More || r.Ended {
		return r, false, err
	}
	select {
	case <-stepChanged:
		again = true
	case <-textAdded:
		again = true
	case <-interrupt:
	case <-ctx.Done():
	case <-s.Leaving:
	case <-s.Ctx.Done():
	}
	return r, again, nil
}
