package api

import "time"

// TaskLimit puts a task under a concurrency or rate [Limit] of its fleet.
type TaskLimit struct {
	Name string `json:"name" doc:"The limit's name. The task waits while no such limit exists"`
	Key  string `json:"key,omitempty" doc:"Up to 256 bytes, such as a customer ID. Tasks without a key share the empty key"`
}

// Limit is a concurrency and rate limit for the tasks that name it. A figure that is zero restricts nothing,
// and at least one must be set.
type Limit struct {
	Name        string  `json:"name,omitempty"`
	FleetID     string  `json:"fleet_id,omitempty" doc:"Default: the token's fleet, or \"default\""`
	Running     int     `json:"running,omitempty" doc:"Most tasks that run at once, over all keys"`
	RunningEach int     `json:"running_each,omitempty" doc:"Most tasks that run at once with one key"`
	Starts      int     `json:"starts,omitempty" doc:"Most attempts that start within per_seconds, over all keys"`
	StartsEach  int     `json:"starts_each,omitempty" doc:"Most attempts that start within per_seconds with one key"`
	PerSeconds  float64 `json:"per_seconds,omitempty" doc:"Length of the sliding window; required with starts or starts_each"`
	Unfinished  bool    `json:"unfinished,omitempty" doc:"A started task keeps its slot until it finishes, also while it waits"`

	Usage     *LimitUsage `json:"usage,omitempty" doc:"Read-only; set by get and list"`
	Missing   bool        `json:"missing,omitempty" doc:"Read-only; in a list: tasks name this limit, but it does not exist"`
	WrittenAs string      `json:"written_as,omitempty" enum:"admin,submitter" doc:"Read-only; the role of the last writer, if it was authenticated. Only an admin may change or delete an admin's limit"`
	UpdatedBy string      `json:"updated_by,omitempty" doc:"Read-only"`
	UpdatedAt *time.Time  `json:"updated_at,omitempty" doc:"Read-only"`
}

// LimitUsage counts the tasks under a [Limit].
type LimitUsage struct {
	Running      int `json:"running" doc:"Tasks that hold a slot: ready, running, or unknown and possibly running"`
	Waiting      int `json:"waiting" doc:"Tasks that wait for a slot"`
	RecentStarts int `json:"recent_starts" doc:"Starts in the current window, including tasks that have a slot but no agent yet"`
	Keys         int `json:"keys" doc:"Keys that have such tasks or starts"`
}

// LimitList is a list of limits, sorted by fleet and name.
type LimitList struct {
	Limits []Limit `json:"limits"`
}

// LimitFilter selects limits in a list.
type LimitFilter struct {
	FleetID string `query:"fleet_id"` // empty: all fleets
}
