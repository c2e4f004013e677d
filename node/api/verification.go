package api

import "time"

// The states of a [VerificationPeriod].
const (
	VerificationNone    = "none"
	VerificationActive  = "active"
	VerificationExpired = "expired"
	VerificationEnded   = "ended"
)

// VerificationPeriod is the time after a loss of history in which new effects are verified before their first run.
type VerificationPeriod struct {
	State     string    `json:"state" doc:"none, active, expired, or ended by an administrator. It is active while it applies to any shard"`
	ExpiresAt time.Time `json:"expires_at,omitzero" doc:"When the period expires, unless it was ended"`
}
