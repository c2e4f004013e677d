package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// Intervals and timeouts for task logs.
const (
	logPollInterval = 500 * time.Millisecond // for a lost notification, and for peers of a release that sends none
	logGracePeriod  = 3 * time.Second        // how long to wait for the last chunk after the task finishes

	forgetWithin = 10 * time.Second // how long to retry deleting a log on a peer
)

// outputChunk copies a log chunk to another node. A nil Piece deletes the task's output.
type outputChunk struct {
	ID    ledger.TaskID `json:"id"`
	Piece *api.LogPiece `json:"piece,omitempty"`
}

// outputFrom requests a node's output for a task, starting at an epoch and offset.
type outputFrom struct {
	ID     ledger.TaskID `json:"id"`
	Epoch  uint64        `json:"epoch,omitempty"`
	Offset int64         `json:"offset,omitempty"`
}

func (n *Tasks) outputHere(_ context.Context, p outputChunk) (api.LogKept, error) {
	if p.Piece == nil {
		n.outputs.forget(p.ID)
		n.ForgetStreams(p.ID)
		return api.LogKept{}, nil
	}
	return api.LogKept{Next: n.outputs.add(p.ID, p.Piece)}, nil
}

// announceOutput wakes the readers of a task's log on every node.
func (n *Tasks) announceOutput(id ledger.TaskID) {
	n.followers.Wake(id)
	for _, v := range n.Others() {
		_ = n.Peers.Notify(v.RaftID, route.NotifyOutput, id[:]) // readers also poll
	}
}

func (n *Tasks) outputGrew(_ uint64, body []byte) {
	if len(body) == len(ledger.TaskID{}) {
		n.followers.Wake(ledger.TaskID(body))
	}
}

func (n *Tasks) outputsHere(_ context.Context, q outputFrom) ([]api.AttemptLog, error) {
	return n.outputs.after(q.ID, q.Epoch, q.Offset), nil
}

// logPiece is an [api.LogPiece] that distinguishes a missing offset from 0.
type logPiece struct {
	AgentID string `json:"agent_id"`
	Epoch   uint64 `json:"epoch"`
	Offset  *int64 `json:"offset,omitempty" doc:"Byte offset of text in this attempt's output, or in this run of the step; default its end"`
	Text    string `json:"text" doc:"Up to 64 KiB; with step, up to 1 MiB for the whole run"`
	More    bool   `json:"more_before,omitempty" doc:"True if the agent still has output from before the offset; a node that is missing it responds with the offset to resend from"`
	Last    bool   `json:"last,omitempty" doc:"True if this is the attempt's final chunk"`
	Step    string `json:"step,omitempty" doc:"Sends the text to the task's stream as output of this step. If the response's next is below what was sent, resend from there"`
	Run     int    `json:"run,omitempty" doc:"With step: counts up from 0 when the same attempt runs the step again"`
}

func (n *Tasks) postLog(ctx context.Context, id string, b logPiece) (api.LogKept, error) {
	p := api.LogPiece{AgentID: b.AgentID, Epoch: b.Epoch, Text: b.Text, Last: b.Last, Step: b.Step, Run: b.Run}
	if b.Offset != nil {
		p.Offset, p.More = *b.Offset, b.More
	}
	return n.storeLog(ctx, id, p, b.Offset == nil)
}

// AppendLog stores a chunk of output from an agent's attempt at a task, at the chunk's offset.
func (n *Tasks) AppendLog(ctx context.Context, id string, p api.LogPiece) (api.LogKept, error) {
	return n.storeLog(ctx, id, p, false)
}

func (n *Tasks) storeLog(ctx context.Context, id string, p api.LogPiece, atEnd bool) (api.LogKept, error) {
	if p.Step != "" {
		return n.AppendStream(ctx, id, p, atEnd)
	} else if p.Run != 0 {
		return api.LogKept{}, problem.BadParameter.Errorf("run %d needs a step", p.Run).WithHint("name the step, or omit run")
	}
	tid, err := n.TaskID(id)
	if err != nil {
		return api.LogKept{}, err
	}
	if len(p.Text) > api.MaxLogBytes || p.Offset < 0 {
		return api.LogKept{}, problem.LogPieceTooLarge.Errorf("log chunk of %d bytes at offset %d exceeds the limit of %d bytes", len(p.Text), p.Offset, api.MaxLogBytes)
	}
	if !n.outputs.knows(tid, p.AgentID, p.Epoch) {
		t, err := n.readTask(ctx, tid)
		if err != nil {
			return api.LogKept{}, err
		}
		if t.AgentID != p.AgentID || t.Epoch != p.Epoch || p.Epoch == 0 || t.Erased {
			return api.LogKept{}, problem.Stale(tid, t.Epoch)
		}
	}
	var next int64
	switch {
	case atEnd:
		n.catchUpOutput(ctx, tid, p.Epoch)
		next = n.outputs.addAtEnd(tid, &p)
	case n.outputs.contradicts(tid, &p):
		return api.LogKept{}, problem.BadParameter.Errorf("the log already has different text at offset %d", p.Offset).
			WithHint("use the previous response's next as the offset, or omit the offset to append")
	default:
		next = n.outputs.add(tid, &p)
	}
	n.announceOutput(tid)
	n.copyOutput(ctx, tid, p)
	return api.LogKept{Next: next}, nil
}

// catchUpOutput fetches the part of an attempt's log that was sent to other nodes.
func (n *Tasks) catchUpOutput(ctx context.Context, id ledger.TaskID, epoch uint64) {
	for _, a := range n.gatherOutput(ctx, outputFrom{ID: id, Epoch: epoch, Offset: n.outputs.end(id, epoch)}) {
		if a.Epoch == epoch {
			n.outputs.add(id, &api.LogPiece{AgentID: a.AgentID, Epoch: epoch, Offset: a.Offset, Text: a.Text})
		}
	}
}

// copyOutput sends a chunk to the next live node. If that node lacks earlier chunks, copyOutput sends those
// too. Copying is best effort.
func (n *Tasks) copyOutput(ctx context.Context, id ledger.TaskID, p api.LogPiece) {
	var to uint64
	for _, v := range n.Others() {
		if n.Peers.Up(v.RaftID) && (to == 0 || v.RaftID-n.ID.RaftID < to-n.ID.RaftID) { // successor by raft ID, wrapping around
			to = v.RaftID
		}
	}
	if to == 0 {
		return
	}
	p.More = p.Offset > 0
	kept, err := route.CallPeer[outputChunk, api.LogKept](ctx, n.Router, to, route.MethodOutput, outputChunk{id, &p})
	if err != nil || kept.Next >= p.Offset {
		return
	}
	for _, a := range n.outputs.after(id, p.Epoch, kept.Next) {
		if a.Epoch == p.Epoch {
			whole := api.LogPiece{AgentID: a.AgentID, Epoch: a.Epoch, Offset: a.Offset, Text: a.Text, Last: a.Last}
			_, _ = route.CallPeer[outputChunk, api.LogKept](ctx, n.Router, to, route.MethodOutput, outputChunk{id, &whole}) // best effort
		}
	}
}

// Log returns a task's output that follows the given position. If there is none yet, Log blocks for at most
// the wait duration.
func (n *Tasks) Log(ctx context.Context, id, after string, wait time.Duration) (api.TaskLog, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.TaskLog{}, err
	}
	from, err := parseLogPosition(after)
	if err != nil {
		return api.TaskLog{}, err
	}
	from.ID = tid
	stop := func() {}
	defer func() { stop() }()
	for until := time.Now().Add(min(wait, lease.MaxWait)); ; {
		var changed <-chan struct{}
		stop()
		changed, stop = n.followers.Next(tid)
		t, err := n.readTask(ctx, tid)
		if err != nil {
			return api.TaskLog{}, err
		}
		out := api.TaskLog{TaskID: id, Attempts: []api.AttemptLog{}, Next: after}
		if t.Erased {
			out.Ended = true
			return out, nil
		}
		last := false
		for _, a := range n.gatherOutput(ctx, from) {
			last = a.Last && a.Epoch == t.Epoch
			if a.Text != "" {
				out.Attempts = append(out.Attempts, a)
				out.Next = fmt.Sprintf("%d-%d", a.Epoch, a.Offset+int64(len(a.Text)))
			}
		}
		late := n.LedgerMillis()-t.UpdatedAt.UnixMilli() > logGracePeriod.Milliseconds()
		out.Ended = isTerminal(t.State) && (last || late)
		if len(out.Attempts) > 0 || out.Ended || !time.Now().Before(until) {
			return out, nil
		}
		look := time.NewTimer(logPollInterval)
		select {
		case <-changed:
		case <-look.C:
		case <-ctx.Done():
			return out, ctx.Err()
		case <-n.Ctx.Done():
			return out, problem.NodeClosed()
		}
	}
}

// parseLogPosition parses a position in the format of TaskLog.Next.
func parseLogPosition(s string) (q outputFrom, err error) {
	if s == "" {
		return q, nil
	}
	epoch, offset, _ := strings.Cut(s, "-")
	q.Epoch, err = strconv.ParseUint(epoch, 10, 64)
	if err == nil {
		q.Offset, err = strconv.ParseInt(offset, 10, 64)
	}
	if err != nil || q.Offset < 0 {
		return q, problem.BadParameter.Errorf("after=%.60q is not a valid log position", s).WithHint("use the value of next from the previous response, or omit after")
	}
	return q, nil
}

// gatherOutput queries all live nodes and returns the most complete copy of each attempt's log.
func (n *Tasks) gatherOutput(ctx context.Context, q outputFrom) []api.AttemptLog {
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	best := map[uint64]api.AttemptLog{}
	var mu sync.Mutex
	enter := func(list []api.AttemptLog) {
		mu.Lock()
		defer mu.Unlock()
		for _, a := range list {
			b, ok := best[a.Epoch]
			end := cmp.Compare(a.Offset+int64(len(a.Text)), b.Offset+int64(len(b.Text)))
			if !ok || end > 0 || end == 0 && len(a.Text) > len(b.Text) || end == 0 && a.Last {
				best[a.Epoch] = a
			}
		}
	}
	enter(n.outputs.after(q.ID, q.Epoch, q.Offset))
	var wg contain.Group
	for _, v := range n.Others() {
		if !n.Peers.Up(v.RaftID) {
			continue
		}
		wg.Go(func() {
			if list, err := route.CallPeer[outputFrom, []api.AttemptLog](ctx, n.Router, v.RaftID, route.MethodOutputs, q); err == nil {
				enter(list)
			}
		})
	}
	wg.Wait()
	out := slices.Collect(maps.Values(best))
	slices.SortFunc(out, func(a, b api.AttemptLog) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return out
}

// forgetOutput deletes the tasks' output on every node. It retries unresponsive nodes for forgetWithin. A node
// that misses the request keeps its copy in memory, but [Tasks.Log] no longer returns it.
func (n *Tasks) forgetOutput(ids []ledger.TaskID) {
	for _, id := range ids {
		n.outputs.forget(id)
		n.ForgetStreams(id)
	}
	for _, v := range n.Others() {
		n.Background(func() {
			for left, until := ids, time.Now().Add(forgetWithin); len(left) > 0; {
				var refused *peer.RemoteError // older releases reject the call and store no output
				if _, err := route.CallPeer[outputChunk, api.LogKept](n.Ctx, n.Router, v.RaftID, route.MethodOutput, outputChunk{ID: left[0]}); err == nil || errors.As(err, &refused) {
					left, until = left[1:], time.Now().Add(forgetWithin)
				} else if time.Now().After(until) || !n.Pause(n.Ctx, nil) {
					return
				}
			}
		})
	}
}
