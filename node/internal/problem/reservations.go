package problem

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	invalidReservation = declare(entry{
		code: "invalid_reservation", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The reservation request is invalid. For example, a path is outside the working tree, or no owner is given.",
		noHint:  inDetail,
	})
	reservationNotFound = declare(entry{
		code: "reservation_not_found", status: 404, layer: 5, retry: api.RetryNo,
		meaning: "No reservation has this ID. It may have been released or expired, or its task or session may have ended.",
		hint:    "reserve it again; other agents may have changed the files in the meantime",
	})
	reserved = declare(entry{
		code: "reserved", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "Another agent holds the resource, and the request asked not to wait.",
		hint:    "to join the queue, use --wait or set no_wait to false",
	})
	inLine = declare(entry{
		code: "in_line", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "`quorate reservation hold` timed out waiting for the reservation and left the queue.",
		hint:    "increase the timeout, or do other work first",
	})
	circularWait = declare(entry{
		code: "circular_wait", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "Waiting would deadlock: the holder is waiting for a resource that this agent holds.",
		hint:    "release your reservations, then request all the resources in one reservation",
	})
	tooManyReservations = declare(entry{
		code: "too_many_reservations", status: 429, layer: 5, retry: api.RetryLater,
		meaning: "The shard for this repository or name has reached its reservation limit.",
		hint:    "release unused reservations, or combine paths into one reservation",
	})
	taskNotHeld = declare(entry{
		code: "task_not_held", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The reservation is tied to a task that the agent does not hold.",
		hint:    "lease the task first, or omit task_id",
	})
)

func InvalidReservation(format string, args ...any) *api.Error {
	return invalidReservation.errorf(format, args...)
}

func NoReservation(id string) *api.Error {
	return reservationNotFound.errorf("there is no reservation %.64q", id)
}

// ReservedBy reports a conflict and names up to four of the holders.
func ReservedBy(others []api.ReservationHolder) *api.Error {
	if len(others) == 0 {
		return reserved.errorf("the resource was reserved a moment ago").WithHint("try again")
	}
	var who []string
	for _, h := range others[:min(len(others), 4)] {
		s := "agent " + h.AgentID
		if h.Reason != "" {
			s += fmt.Sprintf(" (%q)", ledger.Redact(h.Reason))
		}
		who = append(who, s)
	}
	return reserved.errorf("it is reserved by %s", strings.Join(who, ", ")).
		WithHint("the reservation expires at %s unless it is renewed; to join the queue, use --wait or set no_wait to false", others[0].EndsAt.Format(time.RFC3339))
}

func TaskNotHeld(agent, task string) *api.Error {
	return withTask(task, taskNotHeld.errorf("agent %s does not hold task %s", agent, task))
}

// RefusedReservation converts the ledger's rejection of a reservation command to an API error.
func RefusedReservation(o ledger.Outcome, id string) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoReservation(id)
	case ledger.Invalid:
		return InvalidReservation("%s", o.Detail)
	case ledger.CircularWait:
		return circularWait.errorf("deadlock: a holder of this resource is waiting for one that you hold")
	}
	return RefusedChange(o)
}
