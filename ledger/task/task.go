package task

import "github.com/quorate/quorate/ledger/shard"

// RetryPolicy sets the number of retries and the backoff between them.
type RetryPolicy struct {
	MaxRetries         uint32 // attempts beyond the first
	Backoff            Backoff
	InitialDelayMillis int64 // 0: retry immediately
	MaxDelayMillis     int64 // 0: no cap

	// The remaining fields require Format6, and are not part of [RequestHash]; see outage.go.
	Explicit      bool   // the submitter has chosen values that equal the default
	WaitRetries   uint32 // retries in an outage that the calling step asks for
	ParentRetries uint32 // retries in an outage that the parent has; 0: OutageRetries
}

// Spec is a task as submitted. It is immutable, and its JSON fields are stored verbatim. Callers
// must not modify the slices of a Spec that the ledger returns.
type Spec struct {
	Fleet, Action, Target string
	Description           string
	Input, Context        []byte // any JSON
	Priority              Priority
	Guarantee             shard.Guarantee
	Key                   string // idempotency key; empty: deduplicated by ID only
	DeadlineMillis        int64  // 0: none
	NotBeforeMillis       int64  // 0: no delay
	After                 []shard.TaskID
	LeaseMillis           int64
	Retry                 RetryPolicy
	Reversible            bool
	Rollback, Verify      []byte // JSON
	Approval, Compliance  []byte // JSON
	Session               string
	Parent                shard.TaskID
	SubmittedBy           string
	Affinity              string // prefer the agent that last served this key in the fleet; requires Format3
	AffinityWaitMillis    int64  // how long to wait for the preferred agent; requires Format3
	Provenance            []byte // see [shard.Provenance.Encode]; requires Format4
}

// Task is a snapshot of a task's ledger state.
type Task struct {
	ID              shard.TaskID
	Spec            Spec // a retry clears a DeadlineMillis that has passed
	RequestHash     [32]byte
	State           shard.State
	Epoch           uint64 // epoch of the latest lease known to the ledger; 0: none
	Attempts        uint32 // number of finished attempts
	Agent           string // agent of the latest attempt
	Result          []byte // JSON; shared, read-only
	Error           string // error of the last failed attempt
	CreatedMillis   int64  // ledger time of the submit
	UpdatedMillis   int64  // time of the last change
	CompletedMillis int64  // time of finishing; 0: unfinished
	NotBeforeMillis int64  // when a submitted task becomes ready
	ReadyMillis     int64  // when it last became ready; 0: never
	Txn             *Txn   // nil for a plain task
	Steps           StepSummary
	Cause           string     // the name of the cause of its end or last failure; since format 7
	SpentLimit      SpentLimit // with the cause budget_spent
	InBackoff       bool       // it waits between two attempts, or two tries of a step; see [EndBackoff]
	Erased          bool
	Pruned          bool           // [Prune] or [Trim] has deleted payloads
	SessionGap      bool           // other tasks of its session were evicted; see [MarkSessionGap]
	RemoteDependent bool           // a task on another shard has waited for it; since format 8
	Trimmed         *[32]byte      // after [Trim], the fingerprint of the request; read-only
	Verdict         *ResultVerdict // nil: the result has not been judged; read-only

	// ReachedMillis is the earliest time at which a lost history can have reached the task's current step. It is 0 if the
	// task's ID tells whether one can have. The tasks that its holder creates get it in their [shard.Provenance].
	ReachedMillis int64
	// OnlyDoubted is true for an effect that was created after a loss, and has its epoch from that loss and not from a lease.
	OnlyDoubted bool
	// OutputPatch belongs to Result; see [WithOutputPatch].
	OutputPatch string

	unloaded *unloadedFields // see Load
}

// Brief is the summary of a task that the scheduler needs. It shares no mutable memory with the
// ledger.
type Brief struct {
	ID              shard.TaskID
	Fleet           string
	Capability      string // action:target
	State           shard.State
	Priority        Priority
	Guarantee       shard.Guarantee
	Attempts        uint32
	Epoch           uint64
	LeaseMillis     int64
	NotBeforeMillis int64
	DeadlineMillis  int64
	CreatedMillis   int64
	ReadyMillis     int64
	Logged          bool   // its leases are replicated in the log
	Self            bool   // performed by the declaring agent, so not scheduled
	Approved        bool   // has at least one approval
	Suspended       bool   // it is submitted and waits for steps; NotBeforeMillis is their next due time
	HasSteps        bool   // its next holder must read its steps
	NewRun          bool   // it is a keyed run without steps; HasSteps is set, because its holder must read its key
	InOutage        bool   // see [Recovery.InOutage]
	Holder          string // holder of Epoch, if the task is running or unknown
	LeasedMillis    int64  // when Holder was granted the lease
	AttemptMillis   int64  // time limit of Holder's attempt; 0: none

	Isolation Isolation // of its next attempt

	Affinity           string       // affinity key within Fleet; empty: none
	AffinityWaitMillis int64        // how long to wait for the preferred agent
	Parent             shard.TaskID // zero: none, or the ledger created the task
	ancestors          string       // see Lineage
}

// Event reports that a task was created or changed. Brief is the task's new state.
type Event struct {
	Brief
	From    shard.State // 0: the task was created
	Index   uint64
	Agent   string   // agent whose attempt completed, failed or expired
	Settled bool     // the holder itself ended the attempt
	Consent bool     // only an approval was added
	Handoff *Handoff // the handoff that changed; nil: none
	Said    Said     // check status or release, if any
	Excused bool     // the attempt ended through no fault of Agent, as by a cancellation
	Outage  bool     // the attempt ended in an outage, and another may follow
	Millis  int64    // ledger time of the change; with SaidWrong, of the completion

	// These are set only with Agent.
	Submitter string
	Coauthors string // the other agents that wrote a part of the result, separated by NUL

	Rejection *Rejection // set only with SaidRejected

	Verdict    *ResultVerdict // the verdict that was given or withdrawn, if any; read-only
	Evaluation bool           // the task belongs to an evaluation; set only with Agent
}

// Rejection describes a result that a gate refused. It is read-only.
type Rejection struct {
	Gate        []byte   // see Terms.Gate
	StepAuthors []string // the agents that computed a saved step
}

// Query selects tasks; zero fields match all.
type Query struct {
	Fleet, Action, Target, Agent, Session string
	Customer                              string
	NoParent                              bool // only tasks without a parent
	States                                []shard.State
	Parent                                shard.TaskID
	After                                 shard.TaskID             // exclusive
	Before                                shard.TaskID             // exclusive; zero: unbounded
	Limit                                 int                      // 0: no limit
	Ready                                 func(*shard.TaskID) bool // filters ready tasks; nil: all match
	Peek                                  bool                     // return tasks as [Tasks.Peek] does
}

// Page is one page of a task listing.
type Page struct {
	Tasks []Task
	Next  shard.TaskID // cursor for the next page ([Query].After)
	More  bool         // more tasks may follow Next
}
