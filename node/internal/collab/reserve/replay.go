package reserve

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A replay runs the code between the steps of a finished block again, so it takes the lock again. It may hold a later
// lock by then, or have a suspended child that holds this one. It therefore waits only for holders that make progress.

// withdrawStalledReplays rejects the queued requests of replays that might wait forever.
func (n *Reserve) withdrawStalledReplays(ctx context.Context, list []api.NewReservation, out []api.Reservation) error {
	for i, queued := range out {
		if !list[i].Replay || queued.State != api.ReservationWaiting {
			continue
		}
		stalled, err := n.isStalled(ctx, &queued)
		if stalled && err == nil {
			out[i] = api.Reservation{Error: problem.ReservedBy(queued.WaitsFor)}
			err = n.withdraw(ctx, &queued)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (n *Reserve) withdraw(ctx context.Context, queued *api.Reservation) error {
	id, err := n.reservationID(queued.ReservationID)
	if err != nil {
		return err
	}
	_, err = n.end(ctx, nil, []ledger.TaskID{id}, queued.AgentID, "a replay does not wait for this holder")
	return err
}

// isStalled reports whether a request waits for a task that is not running, for a possible cycle, or for no holder.
func (n *Reserve) isStalled(ctx context.Context, queued *api.Reservation) (bool, error) {
	hasHolder := false
	var tasks []ledger.TaskID
	for _, other := range queued.WaitsFor {
		if other.State == api.ReservationWaiting {
			continue
		}
		hasHolder = true
		if id, err := ledger.ParseTaskID(other.TaskID); err == nil {
			tasks = append(tasks, id)
		}
	}
	for id, h := range n.holdersOf(ctx, tasks, nil) {
		if h.Agent == "" && h.HasSteps && !h.Ended {
			return true, nil
		}
		waits, waitErr := n.hasReservation(ctx, id.String(), api.ReservationWaiting)
		holds, holdErr := n.hasReservation(ctx, queued.TaskID, api.ReservationHeld)
		if err := cmp.Or(waitErr, holdErr); err != nil || waits && holds {
			return err == nil, err
		}
	}
	return !hasHolder, nil
}

func (n *Reserve) hasReservation(ctx context.Context, task, state string) (bool, error) {
	page, err := n.Reservations(ctx, api.ReservationFilter{TaskID: task, State: state, Limit: 1})
	return len(page.Reservations) > 0, err
}
