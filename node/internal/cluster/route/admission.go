package route

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// This file decides which commands a shard's leader rejects as memory or disk space runs out:
//
//	class         memory budget   disk budget   free disk space
//	classTask     1               7/8           reserve
//	  small fleet 5/4             15/16         half of the reserve
//	classHelper   2               1             a quarter of the reserve, at most 16 MiB
//	  small step  2               9/8           4 MiB
//	classOther    never           never         never
//
// A fleet counts as small only while the backlogs of other fleets fill the budget.

// class is a command's admission class.
type class uint8

const (
	classOther  class = iota // finishes or tracks existing work, or administers the cluster
	classHelper              // adds state that a worker may need in order to finish a task
	classTask                // adds to the backlog
)

func classOf(c ledger.Command) class {
	switch c := task.Unwrap(c).(type) {
	case *task.Sealed, *task.Submit, *task.Fork, *task.KeySend:
		return classTask
	case *task.Declare:
		if c.Terms.Self { // an action, which its agent performs
			return classHelper
		}
		return classTask
	case *task.ScheduleAdvance:
		if len(c.Task) > 0 {
			return classTask
		}
	case *task.FilePart:
		if !c.Discards() {
			return classHelper
		}
	case *task.Reserve, *task.MessageSend, *task.SaveSteps, *task.RecordRequests, *task.SetRevision, *task.Signal, *task.CallbackSignal, *task.AnswerStep:
		return classHelper
	}
	return classOther
}

// isNew reports whether a command adds state.
func isNew(c ledger.Command) bool { return classOf(c) != classOther }

// Shares of a budget.
const (
	spareMemoryPart  = 4  // small fleets may exceed the memory budget by this part of it
	helperMemory     = 2  // classHelper may use this multiple of the memory budget
	backlogPart      = 4  // other fleets fill a budget if their backlogs take this part of what is used
	smallMemoryPart  = 16 // a small fleet has less than this part of the waiting tasks
	smallOnDiskPart  = 64 // a small fleet's backlog takes less than this part of the data directory
	waitingDiskBytes = 512
)

// admission decides about one batch of commands.
type admission struct {
	n       *Router
	shard   uint32
	live    int64 // see LiveBytes
	diskLow bool

	backlog map[string]task.Waiting // by fleet, including the tasks admitted from this batch; nil until needed
	total   task.Waiting
}

func (n *Router) newAdmission(shard uint32) admission {
	return admission{n: n, shard: shard, live: n.LiveBytes(), diskLow: n.Store.RejectsNew(shard)}
}

// check returns an error if memory is too short for a command. needsDisk is true if the store must reject the
// command while its space is low.
func (a *admission) check(c ledger.Command) (needsDisk bool, err error) {
	class, budget := classOf(c), a.n.Cfg.TaskMemoryBytes
	memoryFull := budget != 0 && a.live >= budget
	if class == classOther || !memoryFull && !a.diskLow {
		return class == classTask, nil
	}
	space := a.n.Store.Space()
	if class == classHelper {
		if a.repeatsReservation(c) {
			return false, nil
		}
		if a.diskLow && space.Level >= raftstore.SpaceExhausted && !a.fitsBeyondHeadroom(c) {
			return false, a.n.DiskExhausted()
		}
		memoryFull = memoryFull && a.live >= helperMemory*budget
	} else {
		fleet, size := fleetAndSize(c)
		own, others := a.backlogOf(fleet)
		if a.live < budget+budget/spareMemoryPart && own.Tasks < a.total.Tasks/smallMemoryPart &&
			others.Tasks*taskBytes+others.Bytes >= a.live/backlogPart {
			memoryFull = false
		}
		needsDisk = space.Level >= raftstore.SpaceScarce || onDisk(own) >= space.UsedBytes/smallOnDiskPart ||
			onDisk(others) < space.UsedBytes/backlogPart
		if !memoryFull && !(needsDisk && a.diskLow) {
			a.backlog[fleet] = task.Waiting{Tasks: own.Tasks + 1, Bytes: own.Bytes + size}
			a.total = task.Waiting{Tasks: a.total.Tasks + 1, Bytes: a.total.Bytes + size}
		}
	}
	if memoryFull {
		return false, problem.MemoryFull.Errorf("unfinished tasks have used up the shard leader's memory budget")
	}
	return needsDisk, nil
}

// A small step costs no more than a completion, which is never rejected, and its task frees space by completing.
const (
	smallStepBytes     = 4 << 10
	smallStepPart      = 8 // small steps may exceed the disk budget by this part of it
	smallStepFreeBytes = 4 << 20
)

// fitsBeyondHeadroom reports whether a command of classHelper is admitted although the headroom is used up.
func (a *admission) fitsBeyondHeadroom(c ledger.Command) bool {
	switch task.Unwrap(c).(type) {
	case *task.Declare, *task.MessageSend: // these need no task, so they would use up any limit
		return false
	}
	h := a.n.Store.DiskHealth()
	return h.UsedBytes <= h.BudgetBytes+h.BudgetBytes/smallStepPart && (h.FreeBytes < 0 || h.FreeBytes >= smallStepFreeBytes) &&
		len(c.Append(nil)) <= smallStepBytes
}

// DiskExhausted returns the error of a node that has used up its headroom.
func (n *Router) DiskExhausted() *api.Error {
	h := n.Store.DiskHealth()
	cause := fmt.Sprintf("its file system has %d MiB free", h.FreeBytes>>20)
	if h.UsedBytes > h.BudgetBytes {
		cause = fmt.Sprintf("it uses %d MiB of a budget of %d MiB", h.UsedBytes>>20, h.BudgetBytes>>20)
	}
	return problem.DiskExhausted(n.ID.NodeID, cause)
}

// onDisk estimates the disk space of a backlog, with its keys and audit records.
func onDisk(w task.Waiting) int64 { return w.Bytes + w.Tasks*waitingDiskBytes }

func (a *admission) repeatsReservation(c ledger.Command) (repeats bool) {
	if r, ok := c.(*task.Reserve); ok {
		if m := a.n.TaskShard(a.shard); m != nil {
			m.View(func(t *task.Tasks) { repeats = t.HasReservation(r) })
		}
	}
	return repeats
}

// backlogOf returns the waiting tasks of a fleet and of all other fleets, in this node's replicas.
func (a *admission) backlogOf(fleet string) (own, others task.Waiting) {
	if a.backlog == nil {
		a.backlog, a.total = a.n.Backlogs()
	}
	own = a.backlog[fleet]
	return own, task.Waiting{Tasks: a.total.Tasks - own.Tasks, Bytes: a.total.Bytes - own.Bytes}
}

// Backlogs returns the waiting and leased tasks in this node's replicas, by fleet and in total.
func (n *Router) Backlogs() (byFleet map[string]task.Waiting, total task.Waiting) {
	byFleet = map[string]task.Waiting{}
	for _, r := range *n.Replicas.Of.Load() {
		if r.Machine == nil {
			continue
		}
		r.Machine.View(func(t *task.Tasks) {
			for fleet, w := range t.Waiting("", nil) {
				byFleet[fleet] = task.Waiting{Tasks: byFleet[fleet].Tasks + w.Tasks, Bytes: byFleet[fleet].Bytes + w.Bytes}
				total = task.Waiting{Tasks: total.Tasks + w.Tasks, Bytes: total.Bytes + w.Bytes}
			}
		})
	}
	return byFleet, total
}

// fleetAndSize returns the fleet and the encoded size of a command of classTask.
func fleetAndSize(c ledger.Command) (fleet string, size int64) {
	switch x := task.Unwrap(c).(type) {
	case *task.Sealed:
		fleet = x.Open().Spec.Fleet
	case *task.Submit:
		fleet = x.Spec.Fleet
	case *task.Declare:
		fleet = x.Spec.Fleet
	case *task.ScheduleAdvance:
		fleet = x.Fleet
	case *task.KeySend:
		fleet = x.Fleet
	case *task.Fork:
		if task, err := ledger.DecodeCommand(x.Task); err == nil {
			return fleetAndSize(task)
		}
	}
	return fleet, int64(len(c.Append(nil)))
}

// A writer that outpaces pruning or trimming is delayed instead of rejected.
const (
	pruneWait = 8 * time.Second
	prunePoll = 100 * time.Millisecond
)

// freesSpaceFor reports whether this node is freeing disk space that a command may use.
func (n *Router) freesSpaceFor(c ledger.Command) bool {
	return n.Cfg.PruneDisk && !n.CannotPrune.Load() || classOf(c) == classHelper && !n.CannotTrim.Load()
}

// retryWhileFreeing repeats the commands that were rejected for lack of disk space, while this node is freeing some.
func (n *Router) retryWhileFreeing(ctx context.Context, shard uint32, cmds []ledger.Command, answers []CommandResult) {
	var firstLeader uint64
	for waited := time.Duration(0); waited < pruneWait; waited += prunePoll {
		var at []int
		var batch []ledger.Command
		for i := range answers {
			if e, ok := errors.AsType[*api.Error](answers[i].Err); ok && e.Code == problem.DiskFull().Code && n.freesSpaceFor(cmds[i]) {
				at, batch = append(at, i), append(batch, cmds[i])
			}
		}
		if len(at) == 0 || waited == 0 && n.Store.Space().Level < raftstore.SpaceTight {
			return
		}
		if waited == 0 {
			firstLeader, _ = n.Leaders.Of(shard)
		}
		Sleep(ctx, prunePoll)
		if ctx.Err() != nil || n.Closing() {
			return
		}
		rejecting := raftstore.SpaceLow
		if classOf(batch[0]) == classHelper {
			rejecting = raftstore.SpaceExhausted
		}
		if leader, _ := n.Leaders.Of(shard); leader != firstLeader || n.Store.Space().Level < rejecting {
			for k, a := range n.doWithRetries(ctx, shard, batch) {
				answers[at[k]] = a
			}
		}
	}
}
