package api

import "time"

// Modes of a reservation.
const (
	ModeExclusive = "exclusive" // conflicts with every other reservation
	ModeShared    = "shared"    // compatible with other shared reservations
)

// States of a reservation.
const (
	ReservationHeld    = "held"
	ReservationWaiting = "waiting" // queued
)

// NewReservation is a request to reserve files in a repository, or a named resource, for a limited
// time. Repeating the request renews the reservation.
type NewReservation struct {
	AgentID    string   `json:"agent_id"`
	FleetID    string   `json:"fleet_id,omitempty" doc:"Defaults to the fleet named default"`
	Repository string   `json:"repository,omitempty" doc:"The repository's git origin URL, or HOST:PATH if it has none"`
	Paths      []string `json:"paths,omitempty" doc:"Paths relative to the root of the working tree; a directory ends with a slash, and *, ? and ** are wildcards"`
	Name       string   `json:"name,omitempty" doc:"Name of a resource other than files, for example deploy:staging"`
	Tree       string   `json:"tree,omitempty" doc:"The working tree, as HOST:PATH. Agents in other trees of the repository are notified but not blocked. By default the reservation covers every tree"`
	Mode       string   `json:"mode,omitempty" enum:"exclusive,shared" doc:"Default exclusive"`
	TaskID     string   `json:"task_id,omitempty" doc:"A task that the agent holds; the reservation ends when the task does"`
	SessionID  string   `json:"session_id,omitempty" doc:"The reservation ends when this session is cancelled or rolled back"`
	Reason     string   `json:"reason,omitempty" doc:"Shown to other agents"`
	TTLSeconds float64  `json:"ttl_seconds,omitempty" doc:"Duration, counted from the grant or the last renewal; default 600"`
	NoWait     bool     `json:"no_wait,omitempty" doc:"Fail instead of queuing"`
	Block      string   `json:"block,omitempty" doc:"With task_id, names a part of a workflow. Once the task has steps, the reservation outlasts its leases, by default for 366 days, and a replay gets it back by repeating the request"`
	Replay     bool     `json:"replay,omitempty" doc:"With block, says that the task has finished the block before. The request fails with reserved if a holder is suspended or may be waiting for this task"`
}

// Reservation is a held or queued reservation.
type Reservation struct {
	ReservationID string              `json:"reservation_id,omitempty"`
	State         string              `json:"state,omitempty" enum:"held,waiting"`
	AgentID       string              `json:"agent_id,omitempty"`
	FleetID       string              `json:"fleet_id,omitempty"`
	Repository    string              `json:"repository,omitempty"`
	Paths         []string            `json:"paths,omitempty"`
	Name          string              `json:"name,omitempty"`
	Tree          string              `json:"tree,omitempty"`
	Mode          string              `json:"mode,omitempty"`
	TaskID        string              `json:"task_id,omitempty"`
	SessionID     string              `json:"session_id,omitempty"`
	Reason        string              `json:"reason,omitempty" doc:"Supplied by the agent"`
	Epoch         uint64              `json:"epoch,omitempty" doc:"Fencing token of a held reservation, higher than that of every earlier overlapping one; external systems can reject lower epochs"`
	AskedAt       *time.Time          `json:"asked_at,omitempty"`
	HeldAt        *time.Time          `json:"held_at,omitempty"`
	EndsAt        *time.Time          `json:"ends_at,omitempty" doc:"Expiry time, unless renewed"`
	WaitsFor      []ReservationHolder `json:"waits_for,omitempty" doc:"Conflicting holders and earlier requests in the queue; at most 16"`
	Beside        []ReservationHolder `json:"beside,omitempty" doc:"Overlapping reservations in other working trees; at most 16"`
	Error         *Error              `json:"error,omitempty" doc:"In a batch, the reason that this request was rejected"`
}

// ReservationHolder summarizes another agent's reservation.
type ReservationHolder struct {
	ReservationID string     `json:"reservation_id"`
	State         string     `json:"state"`
	AgentID       string     `json:"agent_id"`
	OtherFleet    bool       `json:"other_fleet,omitempty" doc:"True if the reservation belongs to another fleet; a caller restricted to one fleet sees only its expiry time"`
	TaskID        string     `json:"task_id,omitempty"`
	Tree          string     `json:"tree,omitempty"`
	Reason        string     `json:"reason,omitempty" doc:"Supplied by that agent"`
	EndsAt        *time.Time `json:"ends_at"`
}

// ReservationRenewal is a request to extend a reservation.
type ReservationRenewal struct {
	TTLSeconds float64 `json:"ttl_seconds,omitempty" doc:"New duration, counted from now; default 600"`
}

// ReservationFilter selects reservations; zero fields match all.
type ReservationFilter struct {
	FleetID    string `query:"fleet_id"`
	AgentID    string `query:"agent_id"`
	TaskID     string `query:"task_id"`
	SessionID  string `query:"session_id"`
	Repository string `query:"repository"`
	Path       string `query:"path"` // matches reservations that overlap this file or pattern
	Name       string `query:"name"`
	State      string `query:"state"`
	Limit      int    `query:"limit"`
	Cursor     string `query:"cursor"`
}

// ReservationPage is one page of reservations, sorted by ID.
type ReservationPage struct {
	Reservations []Reservation `json:"reservations"`
	NextCursor   string        `json:"next_cursor,omitempty"`
}

// Released reports the number of reservations released.
type Released struct {
	Released int `json:"released"`
}

// ReservationRule is a fleet's policy for reservation conflicts.
type ReservationRule struct {
	FleetID string     `json:"fleet_id,omitempty" doc:"* sets the default for fleets without their own rule"`
	Strict  bool       `json:"strict" doc:"Also block agents in other working trees of the repository"`
	Across  bool       `json:"across_fleets,omitempty" doc:"Also detect repository conflicts with other fleets that enable this option"`
	By      string     `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	SetAt   *time.Time `json:"set_at,omitempty"`
}
