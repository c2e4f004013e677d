// Package sched is a lock-free, work-stealing scheduler that matches ready tasks to
// workers. It deals in handles (tasks), classes (a fleet's capability), bands (priorities)
// and workers, and knows nothing about raft or agents. It starts no goroutines. Handles
// cannot be cancelled: the caller must check that a taken handle is still valid.
//
// # Life of a handle
//
// Push gives a handle to the best-ranked waiting worker that can run its class. If there is
// none, Push queues it in the injector, the shared queue of its class and band. Offer is
// similar but never queues. Worker.Push queues a handle in a lane, the worker's local queue
// for a class and band. PushLater publishes in groups of 32; call Flush before long work.
//
// Take checks the worker's lanes and injectors, then steals half of another lane, then parks.
// Watch and TakeFor serve remote workers. Each pushed handle is returned exactly once. Lanes
// are per class, so a thief steals only work it can run. Close moves lanes to the injectors.
//
// # Affinity lanes
//
// Lanes.Push queues a handle for one owner, who may be busy or remote. This is how a node fills lanes;
// Worker.Push is for in-process workers that produce their own tasks. The owner takes its handles with
// TryTakeOwn or TakeOwnFor. After Place.Release, any worker can steal them, in the same order as queued
// handles. Lanes.Close moves them to the injectors.
//
// # Ordering
//
// A worker first picks the fleet that it has served least relative to its weight (see shares).
// A flood of critical tasks thus cannot exceed its fleet's share. Each queue is FIFO, and there are
// two orders among a fleet's queues. Low bands starve in neither.
//
//   - By default, the lowest ready time minus Band·AgingMillis wins.
//   - With StrictPriority, which nodes use, the highest band wins at any age, and within it started
//     work. One handle in 16 is the oldest (order.go). A Planner extends this to several schedulers.
//
// Ranking considers only waiting workers, with one score each. A node ranks by capability and
// across nodes afterwards, and may pass the handle to another worker with Offer.
//
// # Progress guarantees
//
//	Push               lock-free; fetch-and-add claims slots, CAS publishes them (injector)
//	Worker.Push        wait-free if the lane has space and no worker is waiting (lane)
//	PushLater          the same, with no atomic write until it publishes
//	TryTake            lock-free, including steals from affinity lanes
//	TryTakeOwn         lock-free
//	Lanes.Push         wait-free once it holds the owner's producer mutex (affinityLane)
//	steal              obstruction-free; competing thieves try other lanes
//	finding a waiter   lock-free; one load per 64 workers, plus up to 32 scores
//	waking a waiter    a channel send, which briefly takes a runtime lock
//	Take               TryTake, then blocks
//
// AddWorker, Close, UpdateCapabilities, Workers and a class's first few ClassOf calls take a mutex.
// So do Planner.Plan and the creation of a derived class. While priorities compete, a take also calls
// Config.Stale, which in a node locks a lease table.
//
// # No lost wake-ups
//
// A producer publishes (1), sets the class's ready bit (2), then searches for waiting workers (3).
// A worker sets its waiting bit (4), then checks the ready classes in its mask (5). All steps are
// sequentially consistent. Either 4 precedes 3 and the producer finds the worker, or 1 and 2
// precede 5 and the worker finds the work. The remaining races are handled as follows:
//   - The goroutine that clears a waiting bit sends exactly one token. A worker whose bit
//     was cleared by another goroutine waits for that token.
//   - Page counters are incremented before a bit is set and decremented after it is
//     cleared, so a count of 0 proves that a page is empty.
//   - A consumer rechecks a class after clearing its ready bit. If it finds work, it performs
//     steps 2 and 3, because a producer may have relied on the bit.
//   - A worker woken for a class wakes the next waiter if it leaves work in that class. So does
//     a thief that leaves handles behind, because a competing thief may have parked.
//   - Worker indexes are reused, so capabilities are rechecked after a worker is claimed.
//
// When no call is running, no parked worker can run a queued handle. The exhaustive tests (Lane,
// AffinityLane, Tickets, Wake, Hint, Reuse, PendingReads, Injector and Scan) check every interleaving
// and detect 35 injected bugs.
//
// # Single-queue fast path
//
// A worker with only one non-empty queue keeps taking from it, and detects work in other queues
// with a single load of Scheduler.changes. Meanwhile a drained queue keeps its ready bit and an
// unsure hint (fronts.go), so producers and consumers write only to the queue. A batch with one
// class and band is queued without regrouping. PushRun copies handles in bulk, and skips writing
// ready times once every slot of a lane has the same one.
//
// On this path, a push costs two atomic writes and a take of one handle costs one, because the worker
// reports its reads once per block (pendingReads). A take of a batch that catches up with a running
// producer pauses once, for up to about 2 µs (takeSole). TakeFor keeps no state between calls, but
// it neither compares nor allocates if only one matching queue has work (take_for.go).
//
// # Performance
//
// To compare the scheduler with other queues, run
// "go test -run xxx -bench . ./sched". The lane type documents the alternative lane designs.
//
// # Design decisions
//
//   - Each agent has affinity lanes (affinity_lane.go) on the shard leader, which is their only producer. Their rings
//     start with 4 slots and grow. The agent may be busy or on another node, so it cannot fill a lane itself. A fixed
//     ring of 4 KiB would be too large for 10,000 agents and too small for a burst.
//   - A task in a lane has no lease. Stealing it needs no recall and no new epoch.
//   - When a task's wait ends, a ticket (affinity_take.go) for it joins the shared queues. Thieves find the oldest
//     stealable task without searching the lanes, and priorities and fleet shares apply unchanged.
//   - A steal copies a contiguous run of tasks. This is faster than moving the tasks one at a time.
//   - Workers back off between steal attempts. Constant stealing slows down the queue's owner.
//   - A full local queue moves its oldest 32 tasks to the shared queue. This is cheaper than moving each new task
//     separately.
//   - Drained queue blocks are reused (injector.go), and queues are marked empty lazily (fronts.go). Both reduce the
//     cost of a submission.
//   - Uniform batches have a separate fast path (push_run.go). They need no class, priority or ready time per task.
//   - Worker scores and queue heads are stored in contiguous arrays. Scanning an array is faster than following
//     pointers.
package sched
