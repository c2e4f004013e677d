package tasks

import "time"

const (
	indexInterval   = 10 * time.Second // between checks for parts of an index to rebuild or drop
	indexRetry      = time.Hour        // after a row could not be read
	indexMemoryPart = 8                // divides a shard's share of the memory budget into the limit of its index
	indexPause      = 2                // multiple of a step's duration for which the shard's lock is then left to others
)

// indexLoop maintains the search index of every local replica, so that a new leader already has one.
func (n *Tasks) indexLoop() {
	ticker := n.Ticker(indexInterval)
	defer ticker.Stop()
	retryAt := map[uint32]time.Time{}
	for {
		for shard := range n.Shards() {
			if time.Now().Before(retryAt[shard]) {
				continue
			}
			if err := n.maintainIndex(shard); err != nil && n.Ctx.Err() == nil {
				retryAt[shard] = time.Now().Add(indexRetry)
				n.Cfg.Logger.Warn("cannot index the shard's tasks; searches scan them instead", "layer", "L5", "shard", shard, "error", err)
			}
		}
		select {
		case <-ticker.C:
		case <-n.reloaded:
			clear(retryAt)
		case <-n.Ctx.Done():
			return
		}
	}
}

func (n *Tasks) maintainIndex(shard uint32) error {
	for n.Ctx.Err() == nil {
		// Indexing reads every task's row, and would delay a backlog's first lease.
		if err := n.WaitForBacklogs(n.Ctx); err != nil {
			return err
		}
		m := n.TaskShard(shard)
		if m == nil {
			break
		}
		began := time.Now()
		if more, err := m.MaintainIndex(n.MemoryShare() / indexMemoryPart); !more {
			return err
		}
		time.Sleep(min(indexPause*time.Since(began), maxIndexPause))
	}
	return nil
}

// maxIndexPause keeps a stalled step from delaying a shutdown.
const maxIndexPause = 20 * time.Millisecond
