package firstrun

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Grace is the time for which a first verification is routine, and its effect does not count as in doubt.
// It outlasts the minute after a restore in which a verifier's "no" does not count.
const Grace = 2 * time.Minute

// HasStarted reports whether a task may have had a lease. The epoch alone does not tell, because a verification after a
// loss of history raises it too.
func HasStarted(t *api.Task) bool { return t.Epoch > 0 && !t.Unstarted }

// AwaitsVerifier reports whether a new effect is unknown only because its verifier must answer before it runs.
func AwaitsVerifier(t *api.Task) bool {
	return t.State == ledger.StateUnknown.String() && t.Unstarted && t.VerifyTaskID != ""
}

// InRoutineVerification reports whether a task has awaited its first verification for less than [Grace].
func InRoutineVerification(t *api.Task, now time.Time) bool {
	return AwaitsVerifier(t) && now.Sub(t.UpdatedAt) < Grace
}
