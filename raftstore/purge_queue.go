package raftstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// purgeKey names the log's value that holds the unfinished purges: the number of shards u32, then shard and index
// u64 for each, then the first and last key of each range, each prefixed by its length u32.
var purgeKey = []byte{'e'}

// maxPurgeRanges limits the key ranges of a job. Beyond it, neighboring ranges are merged.
const maxPurgeRanges = 512

// purgeJob names the data that a purge removes.
type purgeJob struct {
	upTo   map[uint32]uint64 // by shard: the log index of a checkpoint that includes the erasures
	ranges []KeyRange        // keys of the state database; sorted and disjoint
	since  time.Time         // zero if the job is empty
}

func (j *purgeJob) add(other purgeJob) {
	if other.since.IsZero() {
		return
	}
	if j.since.IsZero() || other.since.Before(j.since) {
		j.since = other.since
	}
	if j.upTo == nil {
		j.upTo = map[uint32]uint64{}
	}
	for shard, index := range other.upTo {
		j.upTo[shard] = max(j.upTo[shard], index)
	}
	j.ranges = mergeRanges(slices.Concat(j.ranges, other.ranges))
}

// mergeRanges returns at most maxPurgeRanges sorted, disjoint ranges that cover the given ones.
func mergeRanges(list []KeyRange) (merged []KeyRange) {
	slices.SortFunc(list, func(a, b KeyRange) int { return bytes.Compare(a.First, b.First) })
	group := (len(list) + maxPurgeRanges - 1) / maxPurgeRanges
	for i, r := range list {
		last := len(merged) - 1
		if i%group == 0 && (last < 0 || bytes.Compare(r.First, merged[last].Last) > 0) {
			merged = append(merged, r)
		} else if bytes.Compare(r.Last, merged[last].Last) > 0 {
			merged[last].Last = r.Last
		}
	}
	return merged
}

func (j *purgeJob) encode() []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(len(j.upTo)))
	for _, shard := range slices.Sorted(maps.Keys(j.upTo)) {
		b = append(b, u64s(uint64(shard), j.upTo[shard])...)
	}
	for _, r := range j.ranges {
		for _, key := range [][]byte{r.First, r.Last} {
			b = append(binary.LittleEndian.AppendUint32(b, uint32(len(key))), key...)
		}
	}
	return b
}

func decodePurgeJob(b []byte) (purgeJob, error) {
	j, short := purgeJob{upTo: map[uint32]uint64{}, since: time.Now()}, false
	take := func(n uint32) (part []byte) {
		if short = short || uint64(n) > uint64(len(b)); short {
			return make([]byte, 16)
		}
		part, b = b[:n:n], b[n:]
		return part
	}
	length := func() uint32 { return binary.LittleEndian.Uint32(take(4)) }
	for n := length(); n > 0 && !short; n-- {
		part := take(16)
		j.upTo[uint32(binary.LittleEndian.Uint64(part))] = binary.LittleEndian.Uint64(part[8:])
	}
	for len(b) > 0 && !short {
		j.ranges = append(j.ranges, KeyRange{First: take(length()), Last: take(length())})
	}
	if short {
		return purgeJob{}, fmt.Errorf("the list of unfinished purges: %w", ErrCorrupt)
	}
	return j, nil
}

// purgeQueue holds the unfinished purges, in memory and in the log. It is safe for concurrent use.
type purgeQueue struct {
	db  *wal.Log
	due chan struct{} // signalled when a job is ready

	mu       sync.Mutex
	prepared map[uint32]purgeJob // by shard: the state change is still being written
	ready    purgeJob
	running  purgeJob
}

func openPurgeQueue(db *wal.Log) (q *purgeQueue, err error) {
	q = &purgeQueue{db: db, due: make(chan struct{}, 1), prepared: map[uint32]purgeJob{}}
	if b, found := db.Get(purgeKey); found {
		q.ready, err = decodePurgeJob(b)
		wake(q.due)
	}
	return q, err
}

// after calls change, which replaces rows of a shard, and then has the rows and the log up to index purged.
// The request is durable first, so a crash cannot lose it.
func (q *purgeQueue) after(shard uint32, index uint64, rows []KeyRange, change func() error) error {
	job := purgeJob{upTo: map[uint32]uint64{shard: index}, since: time.Now()}
	for _, r := range rows {
		job.ranges = append(job.ranges, KeyRange{stateKey(shard, r.First), stateKey(shard, r.Last)})
	}
	if err := q.update(func() { q.prepared[shard] = job }); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.prepared, shard)
	q.ready.add(job)
	wake(q.due)
	return nil
}

// begin returns the job that is ready. The caller must call end or postpone.
func (q *purgeQueue) begin() purgeJob {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case <-q.due: // the job includes the requests that arrived during the delay
	default:
	}
	q.running, q.ready = q.ready, purgeJob{}
	return q.running
}

// end deletes the running job, or makes it ready again.
func (q *purgeQueue) end(done bool) error {
	return q.update(func() {
		if !done {
			q.ready.add(q.running)
			wake(q.due)
		}
		q.running = purgeJob{}
	})
}

// postpone leaves the running job pending until the next purge, without requesting one.
func (q *purgeQueue) postpone() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ready.add(q.running)
	q.running = purgeJob{}
}

// update calls change with the lock held, and stores the result durably.
func (q *purgeQueue) update(change func()) error {
	q.mu.Lock()
	change()
	var b wal.Batch
	if all := q.allLocked(); all.since.IsZero() {
		b.Delete(purgeKey)
	} else {
		b.Set(purgeKey, all.encode())
	}
	upTo, err := q.db.Append(&b)
	q.mu.Unlock()
	if err != nil {
		return err
	}
	return q.db.Wait(upTo)
}

func (q *purgeQueue) allLocked() (all purgeJob) {
	all.add(q.running)
	all.add(q.ready)
	for _, job := range q.prepared {
		all.add(job)
	}
	return all
}

func (q *purgeQueue) age() (time.Duration, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if since := q.allLocked().since; !since.IsZero() {
		return time.Since(since), true
	}
	return 0, false
}
