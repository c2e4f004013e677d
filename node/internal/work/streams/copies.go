package streams

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

// copyRequest gives a replica a piece or, without one, asks it for the text that the sender lacks.
type copyRequest struct {
	ID    ledger.TaskID       `json:"id"`
	Piece *piece              `json:"piece,omitempty"`
	Have  map[string]position `json:"have,omitempty"` // by step
}

type position struct {
	Of   run  `json:"of"`
	Len  int  `json:"len,omitempty"`
	Done bool `json:"done,omitempty"`
}

type copyResponse struct {
	Next   int     `json:"next,omitempty"`
	Pieces []piece `json:"pieces,omitempty"`
	More   bool    `json:"more,omitempty"`
}

// A response ends with the piece that reaches gatherBytes. gatherRounds of them fill a node's buffers.
const (
	gatherBytes  = 2 << 20
	gatherRounds = bufferBytes / gatherBytes
)

func (s *Service) copyHere(_ context.Context, q copyRequest) (r copyResponse, _ error) {
	if q.Piece != nil {
		r.Next = s.store(q.ID, *q.Piece)
		return r, nil
	}
	size := 0
	for _, t := range s.buffers.texts(q.ID) {
		have := q.Have[t.step]
		switch order := t.run.compare(have.Of); {
		case order < 0, order == 0 && (have.Done || have.Len >= len(t.bytes)):
			continue
		case size >= gatherBytes:
			r.More = true
			return r, nil
		case order > 0:
			have.Len = 0
		}
		r.Pieces, size = append(r.Pieces, t.from(max(have.Len, 0))), size+len(t.bytes)-have.Len
	}
	return r, nil
}

// store adds a piece from another replica, and returns the offset from which this node lacks text.
func (s *Service) store(id ledger.TaskID, p piece) (next int) {
	if p.Offset < 0 {
		return 0
	}
	next, err := s.buffers.add(id, &p, false)
	if err != nil { // sending more would not help; readers get the step's value
		return p.Offset + len(p.Text)
	}
	s.readers.Wake(id)
	return next
}

// replicas returns the connected other nodes that hold a shard.
func (s *Service) replicas(shard uint32) (ids []uint64) {
	if p, ok := s.Placement(shard); ok {
		ids = slices.Concat(p.Voters, p.Learners)
	} else {
		for _, v := range s.Others() {
			ids = append(ids, v.RaftID)
		}
	}
	return slices.DeleteFunc(ids, func(id uint64) bool { return id == s.ID.RaftID || !s.Peers.Up(id) })
}

// replicate sends a piece to the other replicas, and waits until one has it or all have failed. A slow replica
// therefore does not delay the holder's next tokens.
func (s *Service) replicate(ctx context.Context, id ledger.TaskID, p piece) {
	peers := s.replicas(id.Shard())
	done := make(chan bool, len(peers))
	for _, to := range peers {
		s.Background(func() { done <- s.send(to, id, p) })
	}
	for range peers {
		select {
		case ok := <-done:
			if ok {
				return
			}
		case <-ctx.Done():
			return
		case <-s.Ctx.Done():
			return
		}
	}
}

// send gives a replica a piece, and then the earlier text if it lacks some.
func (s *Service) send(to uint64, id ledger.TaskID, p piece) (ok bool) {
	ctx, cancel := s.WithPeerTimeout(s.Ctx, route.StatsTimeout)
	defer cancel()
	r, err := route.CallPeer[copyRequest, copyResponse](ctx, s.Router, to, route.MethodStreamCopy, copyRequest{ID: id, Piece: &p})
	if err != nil || r.Next >= p.Offset {
		return err == nil
	}
	t, ok := s.buffers.text(id, p.Step)
	if !ok || t.run != p.Of {
		return false
	}
	_, err = route.CallPeer[copyRequest, copyResponse](ctx, s.Router, to, route.MethodStreamCopy, copyRequest{ID: id, Piece: new(t.from(max(r.Next, 0)))})
	return err == nil
}

// gather fetches the text of a task that this node has missed from the other replicas, as far as they respond.
func (s *Service) gather(ctx context.Context, id ledger.TaskID) {
	ctx, cancel := s.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	var all contain.Group
	for _, from := range s.replicas(id.Shard()) {
		all.Go(func() {
			for range gatherRounds {
				q := copyRequest{ID: id, Have: map[string]position{}}
				for _, t := range s.buffers.texts(id) {
					q.Have[t.step] = position{t.run, len(t.bytes), t.finished}
				}
				r, _ := route.CallPeer[copyRequest, copyResponse](ctx, s.Router, from, route.MethodStreamCopy, q) // empty after an error
				for _, p := range r.Pieces {
					s.store(id, p)
				}
				if !r.More {
					return
				}
			}
		})
	}
	all.Wait()
}
