package tasks

import (
	"time"

	"github.com/quorate/quorate/ledger/task"
)

// A shard has one outbox for all destinations, and a destination without a leader must not delay the others. The
// relay therefore divides each outbox into lanes. A lane has at most one batch in flight, so its messages are proposed
// in order. Every batch is read from the outbox. The relay's cursors only save it from scanning a stalled lane's
// backlog each time, and it forgets them every relayInterval.

// relayBatch is the maximum number of cross-shard messages in a batch.
const relayBatch = 256

// relayInterval is how often the relay polls for messages that arrived without a notification, such as those
// waiting in a shard that this node has just begun to lead.
const relayInterval = 500 * time.Millisecond

// lane identifies the messages from one shard to another.
type lane struct {
	from, to uint32
	sagas    bool // starting a saga reads every shard, so these messages have their own lane
}

func laneOf(from uint32, l task.Letter) lane { return lane{from, l.Shard, l.IsSagaAsk()} }

// delivery is the result of one batch.
type delivery struct {
	lane
	next uint64 // the sequence number after the batch; 0 unless all of it was acknowledged
}

// relay is the state of relayLoop. Deliveries use only the channel.
type relay struct {
	n       *Tasks
	unseen  map[uint32]uint64 // by shard: the first message that pending does not cover
	pending map[lane]uint64   // the lane has no message before this one
	busy    map[lane]bool
	done    chan delivery
}

// relayLoop delivers the cross-shard messages of the shards that this node leads, retrying until
// they are acknowledged.
func (n *Tasks) relayLoop() {
	r := relay{n: n, unseen: map[uint32]uint64{}, pending: map[lane]uint64{}, busy: map[lane]bool{}, done: make(chan delivery)}
	t := n.Ticker(relayInterval)
	defer t.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case d := <-r.done:
			delete(r.busy, d.lane)
			if d.next != 0 { // a failed batch waits for the next scan
				r.pending[d.lane] = d.next
				r.send(d.lane)
			}
		case <-n.OutboxReady:
			r.scan()
		case <-t.C:
			clear(r.unseen)
			clear(r.pending)
			r.scan()
		}
	}
}

// read passes a shard's messages from seq on to fn, if this node leads the shard.
func (r *relay) read(shard uint32, seq uint64, fn func(task.Letter) bool) {
	leader, _ := r.n.Leaders.Of(shard)
	if m := r.n.TaskShard(shard); m != nil && leader == r.n.ID.RaftID {
		m.View(func(t *task.Tasks) { t.OutboxFrom(seq)(fn) })
	} else {
		delete(r.unseen, shard) // its lanes look empty, and so lose their cursors
	}
}

// scan finds the lanes of new messages, and starts a batch in each idle lane.
func (r *relay) scan() {
	for shard := range *r.n.Replicas.Of.Load() {
		r.read(shard, r.unseen[shard], func(l task.Letter) bool {
			if k := laneOf(shard, l); r.pending[k] == 0 {
				r.pending[k] = l.Seq
			}
			r.unseen[shard] = l.Seq + 1
			return true
		})
	}
	for k := range r.pending {
		if !r.busy[k] {
			r.send(k)
		}
	}
}

// send starts the next batch of an idle lane.
func (r *relay) send(k lane) {
	var letters []task.Letter
	r.read(k.from, r.pending[k], func(l task.Letter) bool {
		if laneOf(k.from, l) == k {
			letters = append(letters, l)
		}
		return len(letters) < relayBatch
	})
	if len(letters) == 0 {
		delete(r.pending, k)
		return
	}
	r.busy[k] = true
	r.n.Background(func() {
		d := delivery{lane: k}
		defer func() { // also after a panic
			select {
			case r.done <- d:
			case <-r.n.Ctx.Done():
			}
		}()
		if r.n.deliver(k, letters) {
			d.next = letters[len(letters)-1].Seq + 1
		}
	})
}
