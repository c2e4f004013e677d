package audit

import (
	"context"
	"crypto/hmac"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of an event stream. Events are not buffered: each reader consumes the journals at its own
// pace.
const (
	eventBatch        = 256            // records read from one shard before switching to the next
	eventPollInterval = time.Second    // poll interval, for records that trigger no wakeup (rejections)
	maxEventLag       = 1 << 20        // maximum lag in records for a reader that had caught up
	eventIDShard      = 4 + 8 + 8 + 32 // bytes per shard in an event ID: shard, offset, sequence, chain hash
)

// Events passes the records of all shards to fn, until ctx is done or fn fails. Within a shard,
// records arrive in order and exactly once. Events first passes the ID of the starting position to the
// callback ready. A client that resumes from that ID misses no events, even on another node.
func (n *Audit) Events(ctx context.Context, q api.EventRequest, ready func(id string), fn func(api.Event) error) error {
	at, err := n.EventStart(q.After)
	if err != nil {
		return err
	}
	for shard := range n.Shards() {
		if p, ok := at[shard]; ok && q.After != "" && n.isLost(ctx, shard, p) {
			return problem.BadEventID.Errorf("the Last-Event-ID belongs to records that shard %d has lost", shard)
		}
		if q.After == "" && !n.replicates(shard) {
			if at[shard], err = n.remoteEnd(ctx, shard); err != nil {
				return err
			}
		}
	}
	ready(n.eventID(at))
	remote := &remoteEvents{n: n, polls: map[uint32]*poll{}, arrived: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	defer remote.running.Wait()
	defer cancel()
	return n.stream(ctx, at, &q.Filter, remote.arrived, fn, func(shard uint32, visit visitor) (*api.BadRecord, error) {
		if remote.polls[shard] != nil || !n.replicates(shard) {
			return remote.walk(ctx, shard, at, visit)
		}
		return n.walkLocal(ctx, shard, at, visit)
	})
}

// LocalEvents is like Events, but passes only the new records of this node's replicas.
func (n *Audit) LocalEvents(ctx context.Context, ready func(), fn func(api.Event) error) error {
	at := n.localEnds()
	ready()
	return n.stream(ctx, at, &api.AuditFilter{}, nil, fn, func(shard uint32, visit visitor) (*api.BadRecord, error) {
		return n.walkLocal(ctx, shard, at, visit)
	})
}

// eventSource visits the records of a shard that follow the stream's position and are available without waiting.
type eventSource func(shard uint32, visit visitor) (*api.BadRecord, error)

// walkLocal reads the local journal, if there is one. A shard without a position is read from its start.
func (n *Audit) walkLocal(ctx context.Context, shard uint32, at map[uint32]position, visit visitor) (*api.BadRecord, error) {
	if n.Store.Journal(shard) == nil {
		return nil, nil
	}
	from, ok := at[shard]
	if !ok {
		start, err := n.FloorHere(shard)
		if err != nil {
			return nil, err
		}
		from = start.position
	}
	return n.walkShard(ctx, shard, from, visit)
}

// stream reads the shards in turn, and advances at. The channel arrived announces records from other nodes.
func (n *Audit) stream(ctx context.Context, at map[uint32]position, f *api.AuditFilter, arrived <-chan struct{}, fn func(api.Event) error, source eventSource) error {
	lively := false
	told := time.Now()
	tell := func(ev api.Event) error {
		told = time.Now()
		return fn(ev)
	}
	for ctx.Err() == nil && n.Ctx.Err() == nil {
		wake := n.Applied.Next()
		some := false
		for shard := range n.Shards() {
			got, err := n.eventsOf(ctx, shard, at, f, tell, source)
			if err != nil {
				return err
			}
			some = some || got
			if lag := n.Head(shard).Seq - at[shard].head.Seq; lively && got && lag > maxEventLag && lag < 1<<63 {
				return problem.ReaderTooSlow.Errorf("the reader is %d records behind; the limit is %d", lag, maxEventLag)
			}
		}
		if time.Since(told) >= n.Cfg.PingAfter { // also when the filter drops every event
			if err := tell(api.Event{Next: n.eventID(at)}); err != nil {
				return err
			}
		}
		if some {
			continue
		}
		lively = true
		look := time.NewTimer(eventPollInterval)
		select {
		case <-wake:
		case <-arrived:
		case <-look.C:
		case <-ctx.Done():
		case <-n.Ctx.Done():
		}
		look.Stop()
	}
	return nil
}

// eventsOf passes up to eventBatch of a shard's records to fn, and reports whether it read any.
func (n *Audit) eventsOf(ctx context.Context, shard uint32, at map[uint32]position, f *api.AuditFilter, fn func(api.Event) error, source eventSource) (some bool, err error) {
	count, caller := 0, api.CallerOf(ctx)
	var fnErr error
	bad, err := source(shard, func(r *ledger.Record, body []byte, next position) bool {
		at[shard] = next
		some = true
		if x := renderRecord(r, body); selects(f, &x) && n.mayRead(&caller, r) {
			x.Bytes = nil
			if !mayAudit(&caller) {
				x.Old, x.New = "", ""
			}
			if fnErr = n.fillNote(ctx, &x); fnErr == nil {
				fnErr = fn(api.Event{ID: n.eventID(at), Record: x})
			}
		}
		count++
		return fnErr == nil && count < eventBatch
	})
	switch {
	case fnErr != nil:
		return some, fnErr
	case errors.Is(err, context.Canceled):
		return some, nil
	case err != nil:
		return some, err
	case bad != nil:
		return some, problem.Corrupt(bad)
	}
	return some, nil
}

// eventID encodes a position in all shards. The ID is valid on any node.
func (n *Audit) eventID(at map[uint32]position) string {
	b := make([]byte, 0, eventIDShard*len(at))
	for _, shard := range slices.Sorted(maps.Keys(at)) {
		p := at[shard]
		b = binary.BigEndian.AppendUint32(b, shard)
		b = binary.BigEndian.AppendUint64(b, uint64(p.offset))
		b = binary.BigEndian.AppendUint64(b, p.head.Seq)
		b = append(b, p.head.Hash[:]...)
	}
	return base64.RawURLEncoding.EncodeToString(append(problem.CursorMAC(n.CursorKey, b), b...))
}

// EventStart returns the starting position of a stream. The argument is "start" for the beginning of the log,
// "" for the end of the local journals, or an event ID to resume after.
func (n *Audit) EventStart(after string) (map[uint32]position, error) {
	at := map[uint32]position{}
	switch after {
	case "start":
		return at, nil
	case "":
		return n.localEnds(), nil
	}
	b, err := base64.RawURLEncoding.DecodeString(after)
	if err != nil || len(b) < problem.CursorMACBytes || (len(b)-problem.CursorMACBytes)%eventIDShard != 0 || !hmac.Equal(b[:problem.CursorMACBytes], problem.CursorMAC(n.CursorKey, b[problem.CursorMACBytes:])) {
		return nil, problem.BadEventID.Errorf("the Last-Event-ID was not issued by this cluster, or was altered")
	}
	for b = b[problem.CursorMACBytes:]; len(b) > 0; b = b[eventIDShard:] {
		at[binary.BigEndian.Uint32(b)] = position{offset: int64(binary.BigEndian.Uint64(b[4:])),
			head: ledger.Head{Seq: binary.BigEndian.Uint64(b[12:]), Hash: [32]byte(b[20:eventIDShard])}}
	}
	return at, nil
}

func (n *Audit) localEnds() map[uint32]position {
	at := map[uint32]position{}
	for _, shard := range n.Store.Shards() {
		at[shard] = n.journalEnd(shard)
	}
	return at
}

// journalEnd returns the position after a shard's last record. It blocks Apply while it reads, so
// the offset and head are consistent.
func (n *Audit) journalEnd(shard uint32) (p position) {
	j := n.Store.Journal(shard)
	if j == nil {
		return position{head: ledger.NewChain(shard)}
	}
	if shard == spec.ControlShard {
		n.Control.View(func(c *control.Control) { p = position{offset: j.Size(), head: c.Head()} })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) { p = position{offset: j.Size(), head: t.Head()} })
	}
	return p
}
