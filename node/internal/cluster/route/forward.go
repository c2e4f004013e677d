package route

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// frames is a pool of *[]byte buffers for forwarded batches.
var frames = sync.Pool{New: func() any { return new([]byte) }}

// forwardedBytes limits the size of a forwarded batch. The first command is exempt: it can be up to
// 9 MiB, which fits in a 16 MiB peer frame.
const forwardedBytes = 4 << 20

// doRemote forwards each command once to the shard's leader, splitting them into batches as needed.
func (n *Router) doRemote(ctx context.Context, id uint64, shard uint32, cmds []ledger.Command) []CommandResult {
	answers, err := n.forward(ctx, id, shard, cmds)
	for err == nil && len(answers) < len(cmds) {
		var more []CommandResult
		more, err = n.forward(ctx, id, shard, cmds[len(answers):])
		answers = append(answers, more...)
	}
	return append(answers, failAll(len(cmds)-len(answers), problem.ErrNotLeader)...) // the rest were not sent
}

// forward sends as many commands as fit in one batch. On error, every returned result carries that
// error.
func (n *Router) forward(ctx context.Context, id uint64, shard uint32, cmds []ledger.Command) ([]CommandResult, error) {
	buf := frames.Get().(*[]byte)
	defer frames.Put(buf)
	var head [2 * binary.MaxVarintLen32]byte // shard and count, filled in later
	b := append((*buf)[:0], head[:]...)
	one := frames.Get().(*[]byte)
	sent, limit := 0, cmp.Or(n.Cfg.Thresholds["forwardedBytes"], forwardedBytes)
	for i, c := range cmds {
		var raw []byte
		if sealed, ok := c.(*task.Sealed); ok {
			raw = sealed.Bytes()
		} else {
			*one = c.Append((*one)[:0])
			raw = *one
		}
		if i == 0 { // assume that the other commands are about as long as the first
			b = slices.Grow(b, min(len(cmds)*(len(raw)+forwardedHead), forwardedPrealloc))
		} else if len(b)+len(raw) > limit {
			break
		}
		b = binary.AppendUvarint(b, uint64(len(raw)))
		b = append(b, raw...)
		sent++
	}
	frames.Put(one)
	*buf = b
	h := binary.AppendUvarint(binary.AppendUvarint(head[:0], uint64(shard)), uint64(sent))
	start := copy(b[len(head)-len(h):], h)
	r, err := n.CallRaw(ctx, id, MethodDo, b[len(head)-start:]) // CallRaw copies the buffer
	if err != nil {
		return failAll(sent, err), err
	}
	answers, err := decodeAnswers(r, sent)
	if err != nil {
		err = problem.Internal(err)
		return failAll(sent, err), err
	}
	return answers, nil
}

// serveDo handles a batch of commands forwarded by another node. It may block while it validates them.
func (n *Router) serveDo(ctx context.Context, b []byte) []byte {
	shard, cmds, err := decodeDo(nil, b)
	if err != nil {
		return errForwarded(err)
	}
	if id, _ := n.Leaders.Of(shard); id != n.ID.RaftID {
		return EncodeResponse(nil, problem.ErrNotLeader)
	}
	ctx, cancel := n.WithPeerTimeout(ctx, AttemptTimeout)
	defer cancel()
	return encodeAnswers(n.DoLocal(ctx, shard, cmds))
}

func errForwarded(err error) []byte {
	return EncodeResponse(nil, problem.Malformed.Errorf("forwarded commands: %v", err))
}

// forwarded collects the results of a batch from another node. The goroutine that delivers the last
// result, usually the shard's, sends the response. This avoids a goroutine per batch, which would
// cost two context switches and often a thread wake-up.
type forwarded struct {
	results []raftstore.Result // each element has a single writer
	left    atomic.Int32
	answer  func(body []byte, err error)
	cmds    []ledger.Command
	encoded []byte                 // the proposed commands, and then the response
	done    func(raftstore.Result) // take
}

var forwardedPool sync.Pool

func newForwarded() *forwarded {
	w, ok := forwardedPool.Get().(*forwarded)
	if !ok {
		w = new(forwarded)
		w.done = w.take
	}
	return w
}

func (w *forwarded) take(r raftstore.Result) {
	w.results[r.Ref] = r
	w.release()
}

// release counts a result or the end of proposeAll, and responds after the last of them.
func (w *forwarded) release() {
	if w.left.Add(-1) > 0 {
		return
	}
	w.encoded = appendResults(w.encoded[:0], w.results)
	w.answer(w.encoded, nil)
	w.free()
}

func (w *forwarded) free() {
	clear(w.results)
	clear(w.cmds)
	if cap(w.encoded) <= maxPooledBytes {
		forwardedPool.Put(w)
	}
}

// forwardedNow is the non-blocking fast path of serveDo. It handles the common task and reservation commands,
// which can be validated without blocking. It returns false if the batch needs serveDo.
func (n *Router) forwardedNow(b []byte, answer func(body []byte, err error)) bool {
	w := newForwarded()
	shard, cmds, err := decodeDo(w.cmds[:0], b)
	w.cmds = cmds
	if err != nil {
		answer(errForwarded(err), nil)
		return true
	}
	if id, _ := n.Leaders.Of(shard); id != n.ID.RaftID {
		answer(EncodeResponse(nil, problem.ErrNotLeader), nil)
		return true
	}
	for _, c := range cmds {
		switch task.Unwrap(c).(type) {
		case *task.Sealed, *task.Submit, *task.Complete, *task.Fail, *task.Reserve, *task.Prolong, *task.Unreserve, *task.UnreserveAsOf:
		default:
			w.free()
			return false
		}
	}
	if len(cmds) == 0 || n.payloadBacklog(shard, cmds) != nil {
		return false
	}
	w.results, w.answer = slices.Grow(w.results[:0], len(cmds))[:len(cmds)], answer
	w.left.Store(int32(len(cmds)) + 1)
	w.encoded = n.proposeAll(shard, cmds, w.encoded[:0], w.done)
	w.release()
	return true
}

// MaxForwarded limits the number of commands in a forwarded batch.
const MaxForwarded = 4096

// Preallocation for a forwarded batch.
const (
	forwardedHead     = 8 // per command: length prefix and size variation
	forwardedPrealloc = 512 << 10
)

// decoders is a pool of *ledger.Decoder for forwarded commands.
var decoders = sync.Pool{New: func() any { return new(ledger.Decoder) }}

func decodeDo(into []ledger.Command, b []byte) (shard uint32, cmds []ledger.Command, err error) {
	r := NewReader(b)
	shard = uint32(r.Uvarint())
	count := r.Uvarint()
	if r.bad || count > MaxForwarded {
		return 0, nil, problem.ErrShort
	}
	cmds = slices.Grow(into, min(int(count), len(r.b)))
	d := decoders.Get().(*ledger.Decoder)
	defer decoders.Put(d)
	for range count {
		c, err := d.Command(r.Bytes())
		if err != nil {
			return 0, nil, err
		}
		cmds = append(cmds, c)
	}
	if r.bad || len(r.b) != 0 {
		return 0, nil, problem.ErrShort
	}
	return shard, cmds, nil
}

// A CommandResult is encoded as one of these kinds, followed by an outcome or an error.
const (
	wireOutcome byte = iota
	wireNotLeader
	wireUnknown
	wireError
)

// usualAnswerBytes is the typical size of an encoded CommandResult.
const usualAnswerBytes = 40

func encodeAnswers(answers []CommandResult) []byte {
	b := append(make([]byte, 0, 1+usualAnswerBytes*len(answers)), StatusOK)
	for i := range answers {
		b = appendAnswer(b, &answers[i])
	}
	return b
}

// appendResults is like encodeAnswers, but copies outcomes without decoding them.
func appendResults(b []byte, results []raftstore.Result) []byte {
	b = append(b, StatusOK)
	for i := range results {
		if r := &results[i]; r.Err == nil && r.Outcome != nil {
			b = binary.AppendUvarint(append(b, wireOutcome), uint64(len(r.Outcome)))
			b = append(b, r.Outcome...)
		} else {
			a := FromProposalResult(*r)
			b = appendAnswer(b, &a)
		}
	}
	return b
}

func appendAnswer(b []byte, a *CommandResult) []byte {
	kind := wireOutcome
	var one []byte
	switch {
	case a.Err == nil:
		one = a.Outcome.Append(one)
	case errors.Is(a.Err, raftstore.ErrUnknown):
		kind = wireUnknown
	case isRetryable(a.Err):
		kind = wireNotLeader
	default:
		kind = wireError
		var e *api.Error
		if !errors.As(a.Err, &e) {
			e = problem.Internal(a.Err)
		}
		one, _ = json.Marshal(e)
	}
	return append(binary.AppendUvarint(append(b, kind), uint64(len(one))), one...)
}

func decodeAnswers(b []byte, count int) ([]CommandResult, error) {
	r := NewReader(b)
	answers := make([]CommandResult, count)
	for i := range answers {
		kind, body := r.byte(), r.Bytes()
		if r.bad {
			return nil, problem.ErrShort
		}
		switch kind {
		case wireOutcome:
			o, err := ledger.DecodeOutcome(body)
			if err != nil {
				return nil, err
			}
			answers[i].Outcome = o
		case wireNotLeader:
			answers[i].Err = problem.ErrNotLeader
		case wireUnknown:
			answers[i].Err = raftstore.ErrUnknown
		case wireError:
			e := &api.Error{}
			if err := json.Unmarshal(body, e); err != nil {
				return nil, err
			}
			answers[i].Err = e
		default:
			return nil, problem.ErrShort
		}
	}
	return answers, nil
}
