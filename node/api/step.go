package api

import (
	"encoding/json"
	"time"
)

// Limits of a task's steps.
const (
	MaxSteps          = 10_000   // steps of one task
	MaxStepNameBytes  = 256      // name of a step, signal or file
	MaxStepValueBytes = 1 << 20  // one value
	MaxTaskStepBytes  = 64 << 20 // all values of one task, without its files
	MaxStepBatch      = 256      // steps in one request
	MaxUnreadSignals  = 256      // signals of one task that no handler has waited for
	MaxFileBytes      = 64 << 20 // one file
	MaxStepWait       = 366 * 24 * time.Hour
)

// StepProtocol is the version of the step protocol since ledger format 4. A worker sends the fields of this version
// only if its [Lease] or a [StepPage] names it, because an older node rejects them.
const StepProtocol = 2

// StepProtocol3 is the version since ledger format 5. It adds undo steps, uncaught errors, backoffs and code digests.
const StepProtocol3 = 3

// OutageFormat is the ledger format since which a worker may report outages and record its requests. A worker sends those
// fields only if its [Lease] or a [StepPage] names this format or a later one, because an older node rejects them.
const OutageFormat = 6

// RevisionFormat is the ledger format since which a run can have a revision; see [StepsRequest].
const RevisionFormat = 9

// MaxRevision is the highest revision of a run.
const MaxRevision = 1<<31 - 1

// Limits of [StepsRequest].Requests.
const (
	MaxRecordedRequests     = 1024
	MaxRecordedRequestBytes = 128
)

// UndoSuffix ends the name of an undo step, before any "~n". The rest is the name of the step that it undoes.
const UndoSuffix = "!undo"

// Kinds of a [Step].
const (
	StepValue    = "value"    // written by the task's holder
	StepChild    = "child"    // the outcome of another task
	StepSleep    = "sleep"    // done at its due time
	StepSignal   = "signal"   // sent by any submitter; the nth signal NAME is the step NAME#n
	StepQuestion = "question" // answered by a person
	StepFile     = "file"     // its value is a [File]
	StepUndo     = "undo"     // names the task that undoes another step; done once it is saved
)

// States of a [Step]. A step that is done or failed never changes, unless a retry of its task deletes it.
const (
	StepOpen   = "open"
	StepDone   = "done"
	StepFailed = "failed"
)

// Step is a named, write-once result that belongs to a task.
type Step struct {
	Seq         uint64          `json:"seq" doc:"Orders the changes of a task's steps. A step gets a new number when it finishes"`
	Name        string          `json:"name"`
	Kind        string          `json:"kind" enum:"value,child,sleep,signal,question,file,undo"`
	State       string          `json:"state" enum:"open,done,failed"`
	Value       json.RawMessage `json:"value,omitempty" doc:"Present if the step is done, unless the task was erased"`
	Error       string          `json:"error,omitempty" doc:"Why the step failed; for a sleep, the error of the try before this backoff"`
	ErrorCode   string          `json:"error_code,omitempty" doc:"timed_out or withdrawn for a signal or question; for a child, its final state or the code with which it was rejected"`
	TaskID      string          `json:"task_id,omitempty" doc:"The child task, or an undo task that has started"`
	Question    *Question       `json:"question,omitempty"`
	DueAt       *time.Time      `json:"due_at,omitempty" doc:"When a sleep ends, or a signal or question times out"`
	Unread      bool            `json:"unread,omitempty" doc:"A signal that no handler has waited for yet"`
	Streamed    bool            `json:"streamed,omitempty" doc:"The value is the text of a token stream"`
	Awaited     bool            `json:"awaited,omitempty" doc:"The task is suspended and waits for this step"`
	Fingerprint string          `json:"fingerprint,omitempty" doc:"As given when the step was created. An unreached child has none"`
	By          string          `json:"by,omitempty" doc:"The agent, sender or person that finished the step"`
	OpenedAt    time.Time       `json:"opened_at" doc:"When the step was created; for a value, when its work began"`
	At          time.Time       `json:"at" doc:"Time of the last change"`

	Scope         string `json:"scope,omitempty" doc:"As given when the step was created"`
	Unreached     bool   `json:"unreached,omitempty" doc:"A child that the handler has not reached since a retry or a change of its code. Request it again before using its outcome"`
	Mismatched    bool   `json:"mismatched,omitempty" doc:"A replay gave this step's outcome to a call with other arguments"`
	ReaddressedTo string `json:"readdressed_to,omitempty" doc:"For an open question: the person who answers it in place of its addressee"`

	Retryable bool `json:"retryable,omitempty" doc:"The next attempt runs this failed step again if its error is not caught"`
	Undone    bool `json:"undone,omitempty" doc:"A rollback has undone this step, or is undoing it"`

	SharedWith  string `json:"shared_with,omitempty" doc:"A rollback has skipped this undo, because that task relied on the same work or has undone it"`
	UndoBlocked bool   `json:"undo_blocked,omitempty" doc:"A rollback has failed here, because the undo could not run"`

	Tries uint32 `json:"tries,omitempty" doc:"How often the step's function was called for this outcome, if more than once"`

	Outage bool `json:"outage,omitempty" doc:"The step or its child has failed because a service was unavailable"`

	MessageNumber uint64 `json:"message_number,omitempty" doc:"Orders the signals that were messages to a key. Of those in a race, the lowest wins"`
}

// Question is a request for a person's answer.
type Question struct {
	Text   string          `json:"text"`
	To     string          `json:"to,omitempty" doc:"The only caller who may answer. Default: any approver or submitter of the fleet"`
	Schema json.RawMessage `json:"schema,omitempty" doc:"A JSON Schema that the answer must match"`
}

// StepRequest saves or opens one step. It has exactly one of Value, Error, Task, Question and Signal, or
// only a due time for a sleep.
type StepRequest struct {
	Name         string          `json:"name"`
	Value        json.RawMessage `json:"value,omitempty" doc:"Any JSON, including null"`
	Error        string          `json:"error,omitempty" doc:"Saves a failure as the step's outcome. With a due time, it opens a sleep as the backoff after a failed try; step protocol 3"`
	Task         *TaskSpec       `json:"task,omitempty" doc:"Creates a child task in this task's fleet, or finds it by its idempotency key"`
	Question     *Question       `json:"question,omitempty"`
	Signal       bool            `json:"signal,omitempty" doc:"Waits for a signal. The name is NAME#n for the nth signal NAME"`
	DueAt        *time.Time      `json:"due_at,omitempty" doc:"The end of a sleep, or the timeout of a signal or question; at most a year ahead"`
	DueInSeconds *float64        `json:"due_in_seconds,omitempty" doc:"Like due_at, but relative to the cluster's clock"`
	TookSeconds  float64         `json:"took_seconds,omitempty" doc:"With value or error: how long the work took"`
	Streamed     bool            `json:"streamed,omitempty" doc:"With value: it is the whole text that the step sent to the stream"`
	Detached     bool            `json:"detached,omitempty" doc:"With task: the child continues when this task ends"`
	Fingerprint  string          `json:"fingerprint,omitempty" doc:"Up to 64 bytes that identify the call, so that a replay can recognize it. Before step protocol 2, only with task"`
	Scope        string          `json:"scope,omitempty" doc:"Up to 256 bytes that identify the calls that enclose this one. Step protocol 2"`
	Permanent    bool            `json:"permanent,omitempty" doc:"With error: save it even if a budget or rate limit would defer the task. Step protocol 2"`

	Retryable bool `json:"retryable,omitempty" doc:"With error: the next attempt runs the step again if the error is not caught. Step protocol 3"`
	Undo      bool `json:"undo,omitempty" doc:"With task: run it only if this task fails, is cancelled or times out. The name is STEP!undo. Step protocol 3"`

	Tries uint32 `json:"tries,omitempty" doc:"With value or error: how often the function was called, if more than once. Step protocol 3"`

	Publish bool `json:"publish,omitempty" doc:"With a value that is an object: each member becomes the latest published value of its name. Step protocol 3"`

	Outage            bool    `json:"outage,omitempty" doc:"With error: a service was unavailable. Ledger format 6"`
	OutageWaitSeconds float64 `json:"outage_wait_seconds,omitempty" doc:"With task: a child without a retry policy retries an outage for this long before it fails. Ledger format 6"`
}

// StepsRequest saves or opens steps of a held task: all of them or none. A step that exists is returned unchanged.
type StepsRequest struct {
	AgentID string        `json:"agent_id"`
	Epoch   uint64        `json:"epoch"`
	Steps   []StepRequest `json:"steps"`

	Unreached  []string `json:"unreached,omitempty" doc:"The saved children that this run has not reached. A new effect with the capability and input of one of their effects is that effect. Step protocol 2"`
	Reached    []string `json:"reached,omitempty" doc:"The unreached children that this run has passed without requesting them, as inside a finished step. Step protocol 2"`
	Mismatched []string `json:"mismatched,omitempty" doc:"The saved steps whose outcome this run gave to a call with other arguments. Step protocol 2"`
	Withdrawn  []string `json:"withdrawn,omitempty" doc:"The signals and questions that the handler no longer waits for. Step protocol 2"`
	Replaying  bool     `json:"replaying,omitempty" doc:"This run has not reached the last step of the earlier runs. A new effect without a key is then rejected if a finished step or a child has called an identical one. Step protocol 2"`

	Uncaught []string `json:"uncaught,omitempty" doc:"Up to 256 names: the failed steps whose errors end this attempt, and the steps that began before the handler received them. Send it before the settlement. Step protocol 3"`
	Code     string   `json:"code,omitempty" doc:"Up to 32 bytes that identify the worker's code, if the task's listing has another value. Step protocol 3"`

	Requests []string `json:"requests,omitempty" doc:"Up to 1024 distinct texts of up to 128 bytes, which identify the submissions and signals that the handler has made since its last step. Listings return them, so that a replay does not repeat those requests. Ledger format 6"`

	Revision int `json:"revision,omitempty" doc:"The revision of the worker's code, in a request without steps or notes. A run that has saved nothing takes it, and any other run keeps its own. The response has the run's revision. Ledger format 9"`
}

// StepsBatch saves steps of several tasks.
type StepsBatch struct {
	Tasks []TaskSteps `json:"tasks"`
}

// TaskSteps is one entry of a [StepsBatch].
type TaskSteps struct {
	TaskID string `json:"task_id"`
	StepsRequest
}

// StepsBatchResult has one verdict for each entry of a [StepsBatch].
type StepsBatchResult struct {
	Tasks []StepsVerdict `json:"tasks"`
}

// StepsVerdict is the steps of one task, or the reason why they were not saved.
type StepsVerdict struct {
	TaskID string `json:"task_id"`
	StepPage
	Error *Error `json:"error,omitempty"`
}

// StepPage is a list of steps. A listing is ordered by Seq, and the response to a [StepsRequest] like the request.
type StepPage struct {
	Steps []Step `json:"steps"`
	Next  uint64 `json:"next" doc:"In a listing, the value of after for the next request"`
	More  bool   `json:"more,omitempty" doc:"The listing has further steps now"`
	State string `json:"state,omitempty" schema:"TaskState" doc:"The task's state in the ledger"`

	StepProtocol int    `json:"step_protocol,omitempty" doc:"In a listing, the version of the step protocol; absent before version 2"`
	Version      string `json:"version,omitempty" doc:"In a listing, the latest code version that has run the task"`

	Code      string `json:"code,omitempty" doc:"In a listing, the digest of the latest code that has saved a step"`
	CodeSince uint64 `json:"code_since,omitempty" doc:"In a listing, the last seq before that code took over, or before a rollback was retried"`
	Round     int    `json:"round,omitempty" doc:"In a listing, 2 after the first retry of a rollback, then 3 and so on. A handler appends ~ROUND to the task's key"`

	Key string `json:"key,omitempty" doc:"In a listing, the key of a keyed run. The lease of such a run always has kept_steps"`

	LedgerFormat int      `json:"ledger_format,omitempty" doc:"In a listing, the cluster's ledger format; absent before format 6"`
	Outage       bool     `json:"outage,omitempty" doc:"In a listing: the previous attempt ended with the outage of a step, and the task waits for its end. That step need not be tried again within this attempt"`
	Requests     []string `json:"requests,omitempty" doc:"In a listing, the recorded requests that belong to this page"`

	Revision int `json:"revision,omitempty" doc:"In a listing, and in the response to a revision: the revision with which the run began; absent if it is 0"`
}

// SuspendRequest ends a lease without using an attempt. The task waits until enough steps have finished.
type SuspendRequest struct {
	AgentID string   `json:"agent_id"`
	Epoch   uint64   `json:"epoch"`
	Names   []string `json:"names,omitempty" doc:"The awaited steps. Without names, the task is ready again at once"`
	Need    int      `json:"need,omitempty" doc:"How many of them must have finished; default 1"`
}

// ContinueRequest ends a lease, and starts the task again with a new input and without steps. Its unread signals stay.
type ContinueRequest struct {
	AgentID   string          `json:"agent_id"`
	Epoch     uint64          `json:"epoch"`
	Input     json.RawMessage `json:"input,omitempty" doc:"Any JSON; default null"`
	Withdrawn []string        `json:"withdrawn,omitempty" doc:"The signal steps whose value the handler has not received. Their signals stay too"`
}

// ForkRequest copies a task with the steps before a given one. The copy does not repeat the original's effects.
type ForkRequest struct {
	FromStep string `json:"from_step,omitempty" doc:"The copy runs this step and all later ones again. By default it keeps the steps that a retry would keep"`
	Key      string `json:"key,omitempty" doc:"Idempotency key. A repeated request returns the same copy"`
	Force    bool   `json:"force,omitempty" doc:"Fork although other steps ran after the failure"`
	By       string `json:"by,omitempty" doc:"The caller's name, if the cluster has no authentication"`
}

// SimilarEffect is another effect with the same capability under the same topmost task.
type SimilarEffect struct {
	TaskID    string          `json:"task_id"`
	State     string          `json:"state" schema:"TaskState"`
	Step      string          `json:"step,omitempty" doc:"The step that called it"`
	Input     json.RawMessage `json:"input,omitempty" doc:"Absent above 1 KiB"`
	SameInput bool            `json:"same_input,omitempty"`
}

// SignalRequest sends a signal to a task, or answers its question of that name.
type SignalRequest struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value,omitempty" doc:"Any JSON; default null"`
	Key   string          `json:"key,omitempty" doc:"Idempotency key. A repeated signal with the same name and key is delivered once"`
	By    string          `json:"by,omitempty" doc:"The sender's name, if the cluster has no authentication"`
}

// OpenQuestion is a question that awaits its answer.
type OpenQuestion struct {
	TaskID  string `json:"task_id"`
	FleetID string `json:"fleet_id"`
	Action  string `json:"action"`
	Target  string `json:"target"`
	Name    string `json:"name" doc:"The step's name"`
	Question
	AskedAt time.Time  `json:"asked_at"`
	DueAt   *time.Time `json:"due_at,omitempty"`
}

// QuestionFilter selects open questions; zero fields match all.
type QuestionFilter struct {
	FleetID string `query:"fleet_id"`
	To      string `query:"to"`     // questions that are addressed to this name or to nobody
	Limit   int    `query:"limit"`  // 1..[MaxPage], 0 = [DefaultPage]
	Cursor  string `query:"cursor"` // from the previous page
}

// QuestionPage is one page of open questions.
type QuestionPage struct {
	Questions  []OpenQuestion `json:"questions"`
	NextCursor string         `json:"next_cursor,omitempty"`
}

// File describes a file that a task has stored. It is the value of a [StepFile] step.
type File struct {
	TaskID      string `json:"task_id"`
	Name        string `json:"name"`
	Size        int64  `json:"size"`
	SHA256      string `json:"sha256" doc:"Hexadecimal"`
	ContentType string `json:"content_type,omitempty"`
}
