package route

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/timing"
)

// RaftTransport adapts the peer transport for raftstore.
type RaftTransport struct {
	*peer.Transport
	Timing timing.Timing
}

// Send queues a message. The engine flushes after all its shards have sent.
func (t RaftTransport) Send(to uint64, shard uint32, msg []byte) { t.Queue(to, shard, msg) }

// SendUrgent implements raftstore.Expediter.
func (t RaftTransport) SendUrgent(to uint64, shard uint32, msg []byte) { t.QueueUrgent(to, shard, msg) }

type journalBase struct {
	Bytes int64  `json:"bytes"`
	Sum   uint32 `json:"crc32c"`
}

// AskJournal implements raftstore.JournalAsker.
func (t RaftTransport) AskJournal(ctx context.Context, to uint64, shard uint32) (int64, uint32, error) {
	ctx, cancel := t.WithTimeout(ctx, t.Timing.RoundTrip(AttemptTimeout))
	defer cancel()
	b, err := t.Call(ctx, to, MethodJournal, []byte(strconv.FormatUint(uint64(shard), 10)))
	if err != nil {
		return 0, 0, err
	}
	var j journalBase
	err = json.Unmarshal(b, &j)
	return j.Bytes, j.Sum, err
}

func (n *Router) journalHere(shard uint32) ([]byte, error) {
	size, sum, err := n.Store.JournalBase(shard)
	if err != nil {
		return nil, err
	}
	return json.Marshal(journalBase{size, sum})
}
