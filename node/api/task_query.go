package api

import (
	"regexp"
	"strings"
	"time"
)

// TaskFilter selects tasks in a list; zero fields match all.
type TaskFilter struct {
	FleetID        string    `query:"fleet_id"`
	Action         string    `query:"action"`
	Target         string    `query:"target"`
	AgentID        string    `query:"agent_id"`
	SessionID      string    `query:"session_id"`
	ParentTaskID   string    `query:"parent_task_id"`
	IdempotencyKey string    `query:"idempotency_key"` // the task with this key in FleetID, which then defaults to [DefaultFleet]
	States         []string  `query:"state"`
	RollbackFailed bool      `query:"rollback_failed"` // only tasks with an unresolved failed rollback
	Limit          int       `query:"limit"`           // 1..[MaxPage], 0 = [DefaultPage]
	Cursor         string    `query:"cursor"`          // from the previous page
	Last           int       `query:"last"`            // return the newest Last tasks in one page, newest first; excludes Limit and Cursor
	Before         time.Time // with Last, only tasks created before this time
	Brief          bool      // with Last or Newest, omit input, context, result and other payloads

	// Partial omits the shards that have no leader, instead of failing. The page names them.
	Partial bool `query:"partial"`

	DeadLetters bool `query:"dead_letters"` // only dead letters

	// Customer selects the tasks of one customer. An empty name is an error, so that a missing ID cannot select all tasks.
	Customer *string `query:"customer"`
	NoParent bool    `query:"no_parent"` // only tasks without parent_task_id, which includes forks and handlers' submissions

	Key      string `query:"key"`      // the idempotency key, in any fleet unless FleetID is set
	ID       string `query:"id"`       // a task ID, or at least its last [ShortIDLength] characters
	Retrying bool   `query:"retrying"` // only tasks for which [Task.Retrying] is true

	// A time range includes its start and excludes its end.
	Since         time.Time `query:"since"` // Since and Until bound created_at
	Until         time.Time `query:"until"`
	FinishedSince time.Time `query:"finished_since"` // these bound completed_at, which unfinished tasks lack
	FinishedUntil time.Time `query:"finished_until"`

	// The text conditions have no index. They read the tasks that the other conditions select.
	Error string `query:"error"` // text in the error, ignoring case
	Cause string `query:"cause"` // the exact [ErrorCause] or [ErrorPattern] of the error
	Text  string `query:"text"`  // text in the error or the description, ignoring case

	// Search selects the tasks that have this ID, short ID, key, action, target, action:target, session or agent.
	// If no task of the selected fleets has such a name, it works like Text.
	Search string `query:"search"`
	Name   string `query:"name"` // like Search, but never like Text

	// Newest orders the pages newest first across all shards. Unlike Last, it works with Limit and Cursor.
	Newest bool `query:"newest"`
}

// Limits of a task query.
const (
	ShortIDLength      = 6    // a short ID is this many characters from the end of a task ID
	MaxFilterTextBytes = 1024 // of key, error, cause, text, search and name
	MaxCauseBytes      = 256  // of an [ErrorCause]
	MaxTaskGroups      = 100  // in a [TaskCount]
)

// TaskPage is one page of tasks.
type TaskPage struct {
	Tasks      []Task `json:"tasks"`
	NextCursor string `json:"next_cursor,omitempty"`

	MissingShards []uint32 `json:"missing_shards,omitempty" doc:"With partial=true, the shards that this page skipped because they have no leader"`

	Progress *ScanProgress `json:"progress,omitempty" doc:"Present if the page ended early, perhaps empty, because its search reached the limit of one request. Follow next_cursor"`
}

// ScanProgress tells how far an unfinished search or count has come since its first request.
type ScanProgress struct {
	Scanned int `json:"scanned" doc:"Tasks examined so far"`
	Total   int `json:"total,omitempty" doc:"Tasks of the selected fleets, an upper bound for scanned; absent if unknown"`
}

// TaskCountRequest counts the tasks that a filter selects. Limit, Last and Newest must be zero.
type TaskCountRequest struct {
	TaskFilter
	GroupBy string `query:"group_by"` // empty or [GroupByCause]
}

// GroupByCause groups a count by action, target and [ErrorPattern].
const GroupByCause = "cause"

// TaskCount is the number of tasks that a filter selects.
type TaskCount struct {
	Count         int           `json:"count" doc:"Includes the counts of the requests that led to this cursor"`
	Exact         bool          `json:"exact" doc:"If false, count is a lower bound; see next_cursor and missing_shards"`
	Groups        []TaskGroup   `json:"groups,omitempty" doc:"With group_by, the 100 largest groups among the tasks that this request counted, largest first"`
	NextCursor    string        `json:"next_cursor,omitempty" doc:"Repeat the request with this cursor to count further"`
	MissingShards []uint32      `json:"missing_shards,omitempty" doc:"With partial=true, the shards that were skipped because they have no leader"`
	Progress      *ScanProgress `json:"progress,omitempty" doc:"Present with next_cursor"`
}

// TaskGroup counts the tasks that have one capability and cause. The filters action, target and cause select them.
type TaskGroup struct {
	Action string `json:"action"`
	Target string `json:"target"`
	Cause  string `json:"cause" doc:"The innermost error, with * in place of IDs"`
	Count  int    `json:"count"`
	TaskID string `json:"task_id" doc:"The newest task of the group"`
}

// Retrying reports whether the task awaits or runs another attempt after an error, or another try of a step whose
// backoff has suspended it.
func (t *Task) Retrying() bool {
	switch t.State {
	case "submitted", "ready", "assigned", "running":
		return t.LastError != ""
	}
	return false
}

// stepFailure matches the prefix that an SDK adds to the error of a step or child.
var stepFailure = regexp.MustCompile(`^(?:[\w.]+: )?step (?:'[^']*'|"[^"]*") failed(?: \(\w+\))?: `)

// ErrorCause returns the innermost error of a task's error: its first line, without the steps that passed it on.
func ErrorCause(message string) string {
	cause, _, _ := strings.Cut(strings.TrimSpace(message), "\n")
	for {
		prefix := stepFailure.FindString(cause)
		if prefix == "" {
			return strings.TrimSpace(strings.ToValidUTF8(cause[:min(len(cause), MaxCauseBytes)], ""))
		}
		cause = cause[len(prefix):]
	}
}
