package backlog

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/node/api"
)

// The actions of a backlog's tasks. All have the backlog's name as their target.
const (
	Action      = "crew"       // implements one item of the backlog
	MergeAction = "crew-merge" // a child that tests a change and moves the target branch
	CheckAction = "crew-check" // the gate's check that a result's commit is on the target branch
)

// Input is a task's input. The task's description is its title.
type Input struct {
	Prompt string `json:"prompt"` // the whole request, including the title
}

// The values of [State.Phase].
const (
	PhaseWork   = "work"   // an agent edits the files; also the meaning of an empty phase
	PhaseReview = "review" // a reviewer reads the change
	PhaseMerge  = "merge"  // the change is in the merge queue
	PhaseAsk    = "ask"    // a person must answer the step that [State.QuestionStep] names
)

// State is a task's checkpoint.
type State struct {
	Phase   string `json:"phase,omitempty"`
	Round   int    `json:"round,omitempty"`   // numbers the steps
	Repairs int    `json:"repairs,omitempty"` // times that the change was sent back since a person last acted

	Blocked string `json:"blocked,omitempty"` // why the task waits for a change in git, and the remedy

	Agent        string `json:"agent,omitempty"`        // the agent that has the conversation, such as "claude"
	Conversation string `json:"conversation,omitempty"` // the agent's own ID for it
	Slot         string `json:"slot,omitempty"`         // HOST:PATH of the conversation's worktree
	Meter        string `json:"meter,omitempty"`        // the driver's usage totals for the conversation

	Branch    string   `json:"branch,omitempty"`    // holds the unmerged work
	Commit    string   `json:"commit,omitempty"`    // the last saved commit of Branch
	Base      string   `json:"base,omitempty"`      // the last commit of the target that was merged into Branch
	Store     string   `json:"store,omitempty"`     // the clone or remote that has Commit
	Into      string   `json:"into,omitempty"`      // the target branch
	Conflicts []string `json:"conflicts,omitempty"` // files that must be free of conflict markers

	Subdir   string   `json:"subdir,omitempty"`   // the starting directory in the repository; "." for its root
	Subject  string   `json:"subject,omitempty"`  // of the commit, if the agent has supplied one
	Trailers []string `json:"trailers,omitempty"` // likewise

	// Unmarked maps each conflict that has no markers, as in a binary or deleted file, to the git object
	// that the merge left there. The author must change the file, or say that it stays.
	Unmarked map[string]string `json:"unmarked,omitempty"`

	Feedback     string    `json:"feedback,omitempty"`      // the message for the next turn
	Denied       []string  `json:"denied,omitempty"`        // the author's tool calls that its permissions did not allow
	Summary      string    `json:"summary,omitempty"`       // the agent's last message
	Question     string    `json:"question,omitempty"`      // why the task needs a person
	QuestionStep string    `json:"question_step,omitempty"` // a signal of this name with a string answers it
	Until        time.Time `json:"until,omitzero"`          // a usage limit or an outage pauses the task until then

	WaitReason string `json:"wait_reason,omitempty"` // the agent's error that caused that pause; empty for a usage limit
	Outage     Outage `json:"outage,omitzero"`

	Change      *Change      `json:"change,omitempty"` // of Commit
	TestFailure *TestFailure `json:"test_failure,omitempty"`

	Approval       string `json:"approval,omitempty"`        // the task that requests approval of one of the agent's commands
	ApprovalCommit string `json:"approval_commit,omitempty"` // HEAD at the time of that request
	Merged         string `json:"merged,omitempty"`          // the task's commit on Into
	MergedRound    int    `json:"merged_round,omitempty"`    // the last round that returned it as the result

	Accepted bool      `json:"accepted,omitempty"` // a person queued the change, so a failed merge causes no turn
	Pending  *Decision `json:"pending,omitempty"`  // set by [LoadDecision], and never saved

	Position Position `json:"position,omitzero"`

	Cost Cost `json:"cost,omitzero"`
}

// Outage counts a task's consecutive turns in which the model never responded. They use no attempt.
type Outage struct {
	Since time.Time `json:"since"`
	Turns int       `json:"turns"`
}

// Position is a change's place in the merge queue, among the changes that share a file with it.
type Position struct {
	Since     time.Time `json:"since,omitzero"`       // zero if the change is not queued
	Files     []uint32  `json:"files,omitempty"`      // the sorted CRC-32s of its paths; empty means all files
	Front     bool      `json:"front,omitempty"`      // the other changes wait for it
	LostRaces int       `json:"lost_races,omitempty"` // its conflicts with the target
}

// Cost is the money that agents have spent.
type Cost struct {
	USD float64 `json:"usd"`
	// Unpriced counts the turns whose cost is unknown or only partly in USD. They are not free.
	Unpriced int `json:"unpriced_turns,omitempty"`
}

// Plus returns the sum of c and d.
func (c Cost) Plus(d Cost) Cost { return Cost{c.USD + d.USD, c.Unpriced + d.Unpriced} }

// Progress is a running task's progress report.
type Progress struct {
	Agent    string `json:"agent"`    // the slot, such as "claude-2"
	Activity string `json:"activity"` // one line, such as "Edit src/cart.js"

	Paused string `json:"paused,omitempty"` // why the backlog waits for its target branch
}

// Result is a completed task's result.
type Result struct {
	Into   string `json:"into"`
	Commit string `json:"commit"` // the task's commit on Into
	Cost   Cost   `json:"cost"`

	Summary string  `json:"summary"` // the agent's last message
	Change  *Change `json:"change,omitempty"`

	ClosedBy string `json:"closed_by,omitempty"` // set instead of Into and Commit if a person closed the task
}

// The values of [Item.Status].
const (
	Queued    = "queued"
	Waiting   = "waiting" // for a usage limit to reset, for an outage to end, or for other tasks
	Working   = "working"
	Reviewing = "reviewing"
	Merging   = "merging"
	NeedsYou  = "needs_you"
	Merged    = "merged"
	Closed    = "closed" // by a person, without a merge; the tasks that follow it can start
	Failed    = "failed"
	Cancelled = "cancelled"
)

// Item is a task as it appears in a report.
type Item struct {
	TaskID string    `json:"task_id"`
	Title  string    `json:"title"`
	Status string    `json:"status"`
	Detail string    `json:"detail,omitempty"` // the activity, the question or the reason
	Until  time.Time `json:"until,omitzero"`
	Agent  string    `json:"agent,omitempty"`
	Branch string    `json:"branch,omitempty"` // the target branch once merged, and before that the task's branch
	Commit string    `json:"commit,omitempty"`
	Cost   Cost      `json:"cost"`

	Summary     string       `json:"summary,omitempty"` // the agent's last message
	Change      *Change      `json:"change,omitempty"`
	TestFailure *TestFailure `json:"test_failure,omitempty"`

	DecidedBy string `json:"decided_by,omitempty"` // the person who accepted or closed the task
	BlockedBy string `json:"blocked_by,omitempty"` // a failed or cancelled dependency, to retry or close first
}

// Spec returns the task for one item of the named backlog.
func Spec(name, title, prompt string) api.TaskSpec {
	retries := maxRetries
	return api.TaskSpec{Action: Action, Target: name, Description: title, Input: mustJSON(Input{Prompt: prompt}),
		RetryPolicy: &api.RetryPolicy{MaxRetries: &retries, Backoff: "fixed"},
		Gate:        mustJSON(map[string]any{"check": map[string]string{"action": CheckAction, "target": name}})}
}

// maxRetries limits the crashes and git errors that a task survives. Repairs and usage limits use no attempt.
const maxRetries = 10

func mustJSON(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // callers pass only plain data
	}
	return b
}

// StateOf returns the checkpoint of t, which is zero before the first turn. If it was erased or is
// unreadable, the cost is unknown.
func StateOf(t *api.Task) (s State) {
	if t.Erased || t.Checkpoint != nil && json.Unmarshal(t.Checkpoint.State, &s) != nil {
		return State{Cost: Cost{Unpriced: 1}}
	}
	return s
}
