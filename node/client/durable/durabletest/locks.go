package durabletest

import (
	"net/http"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// reserve grants a reservation, or keeps its task from running until it is free.
func (c *cluster) reserve(_ *task, _ *http.Request, in api.NewReservation) any {
	out := api.Reservation{ReservationID: in.TaskID + "." + in.Block, State: api.ReservationHeld, Epoch: 1}
	t := c.byID[in.TaskID]
	if t == nil || in.Block == "" { // an effect cannot return to the queue
		return out
	}
	t.wantedLock = &in
	waits := t.awaitsLock()
	if waits && !in.NoWait {
		return api.Reservation{ReservationID: out.ReservationID, State: api.ReservationWaiting}
	}
	t.wantedLock = nil
	if waits {
		return reject(http.StatusConflict, "reserved", "another task holds the reservation")
	}
	if t.locks == nil {
		t.locks = map[string]api.NewReservation{}
	}
	t.locks[out.ReservationID] = in
	return out
}

func (c *cluster) unreserve(_ *task, r *http.Request, _ []byte) any {
	for _, t := range c.tasks {
		delete(t.locks, r.PathValue("reservation"))
	}
	return nil
}

func (t *task) awaitsLock() bool {
	if t.wantedLock == nil {
		return false
	}
	for _, other := range t.c.tasks {
		for _, held := range other.locks {
			if other != t && conflict(&held, t.wantedLock) {
				return true
			}
		}
	}
	return false
}

// conflict compares paths only for equality.
func conflict(a, b *api.NewReservation) bool {
	shared := a.Mode == api.ModeShared && b.Mode == api.ModeShared
	if shared || a.Name != b.Name || a.Repository != b.Repository {
		return false
	}
	return a.Name != "" || slices.ContainsFunc(a.Paths, func(path string) bool { return slices.Contains(b.Paths, path) })
}
