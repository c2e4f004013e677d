package client

import (
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// SavedSettlement is a settlement that the cluster has not acknowledged.
type SavedSettlement struct {
	api.Settlement
	ExactlyOnce bool `json:"exactly_once,omitempty"` // the task's guarantee
}

// SettlementStore keeps an agent's settlements until the cluster responds, so that they survive a restart during
// an outage. Its methods are called concurrently.
type SettlementStore interface {
	// Load returns the settlements that earlier processes have left.
	Load() []SavedSettlement
	// Save stores a settlement before it is sent. After an error, the settlement is still sent.
	Save(SavedSettlement) error
	// Done reports that this process will not send a settlement again. The rejection may be nil.
	Done(lease api.Held, rejection *api.Error)
}

// mayExpireAfter is the age from which a lease may have ended while its agent was disconnected.
const mayExpireAfter = time.Second

// loadSaved queues the settlements of earlier processes. The first hello lists their leases, which keeps the
// cluster from ending those that are still valid.
func (w *worker) loadSaved() {
	for _, s := range w.cfg.Store.Load() {
		if h := w.mu.held[s.TaskID]; h == nil || h.epoch < s.Epoch {
			w.mu.held[s.TaskID] = &holding{id: s.TaskID, epoch: s.Epoch, once: s.ExactlyOnce, ended: true, saved: true, received: -mayExpireAfter}
		}
		w.mu.settle = append(w.mu.settle, s.Settlement)
	}
}

// save stores the settlements of a handler that has ended.
func (w *worker) save(v *invocation, list []api.Settlement) {
	for _, s := range list {
		i := slices.IndexFunc(v.tasks, func(t Task) bool { return t.TaskID == s.TaskID })
		if i < 0 || len(s.Result) > maxResultBytes {
			continue
		}
		h := v.tasks[i].held
		s.Error = tail(s.Error)
		err := w.cfg.Store.Save(SavedSettlement{s, h.once})
		if err != nil {
			w.cfg.Logger.Warn("cannot save the outcome; it is lost if the agent stops before the cluster has it", "layer", "L1", "task", s.TaskID, "error", err)
		}
		w.mu.Lock()
		h.saved = err == nil
		w.mu.Unlock()
	}
}

// releaseSaved tells the store of the listed settlements that will not be sent again. The rejections are by index.
func (w *worker) releaseSaved(list []api.Settlement, rejections map[uint32]*api.Error) {
	for i := range list {
		lease := api.Held{TaskID: list[i].TaskID, Epoch: list[i].Epoch}
		if !w.pending(lease) {
			w.cfg.Store.Done(lease, rejections[uint32(i)])
		}
	}
}

// pending reports whether a lease's settlement is queued, in flight or awaits a retry.
func (w *worker) pending(lease api.Held) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	same := func(s api.Settlement) bool { return s.TaskID == lease.TaskID && s.Epoch == lease.Epoch }
	for _, list := range w.mu.flight {
		if slices.ContainsFunc(list, same) {
			return true
		}
	}
	return slices.ContainsFunc(w.mu.settle, same) || slices.ContainsFunc(w.mu.later, func(p postponed) bool { return same(p.Settlement) })
}

// skipForeign withdraws the saved settlements of tasks that the cluster does not know. They may belong to an agent
// with the same ID in another cluster. Call it before the session's writer starts.
func (w *worker) skipForeign(revoked []*pb.Revoked) {
	for _, r := range revoked {
		w.mu.Lock()
		h := w.mu.held[r.TaskId]
		foreign := r.Reason == "task_not_found" && h != nil && h.saved && h.ended
		if foreign {
			delete(w.mu.held, h.id)
			w.mu.settle = slices.DeleteFunc(w.mu.settle, func(s api.Settlement) bool { return s.TaskID == h.id })
		}
		w.mu.Unlock()
		if foreign {
			w.cfg.Store.Done(api.Held{TaskID: h.id, Epoch: h.epoch}, &api.Error{Status: 404, Code: r.Reason})
		}
	}
}

// allSaved reports whether the worker can exit without losing an outcome.
func (w *worker) allSaved() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.mu.held {
		if !h.saved {
			return false
		}
	}
	return w.cfg.Store != nil
}
