package steps

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// readRequest asks a replica for steps; see [task.StepQuery].
type readRequest struct {
	ID          ledger.TaskID `json:"id"`
	After       uint32        `json:"after,omitempty"`
	Names       []string      `json:"names,omitempty"`
	Awaited     bool          `json:"awaited,omitempty"`
	NoValues    bool          `json:"no_values,omitempty"`
	SmallValues bool          `json:"small_values,omitempty"` // omit the values that exceed maxOutlineValue
	Inherited   bool          `json:"inherited,omitempty"`    // also read the fields that a child inherits
	Children    bool          `json:"children,omitempty"`     // read the task's place in its tree; without Names, list only children
	MinSeq      uint32        `json:"min_seq,omitempty"`      // a replica that has this change needs no read barrier
	// If the task's newest change is still Seen, the leader waits this long for the next.
	Wait time.Duration `json:"wait,omitempty"`
	Seen uint32        `json:"seen,omitempty"`
}

type readResponse struct {
	api.StepPage
	Salted      bool     `json:"salted,omitempty"`  // the task's digests are salted
	Classes     []string `json:"classes,omitempty"` // its sensitive data classes
	Seq         uint32   `json:"seq"`
	Need        uint32   `json:"need,omitempty"`
	First       []uint32 `json:"first,omitempty"` // for a read by name: each step's task.Step.First
	DueMillis   int64    `json:"due_ms,omitempty"`
	Finished    bool     `json:"finished,omitempty"`
	Fleet       string   `json:"fleet"`
	Owned       bool     `json:"owned,omitempty"` // with Path: see task.StepSummary
	Path        []byte   `json:"path,omitempty"`
	Session     string   `json:"session,omitempty"`
	Traceparent string   `json:"traceparent,omitempty"`
	Tracestate  string   `json:"tracestate,omitempty"`

	// For a request with Children, since format 4; see task.StepHistory.
	Children      []childRow      `json:"children,omitempty"`
	Parent        ledger.TaskID   `json:"parent,omitzero"` // if a step of it created the task
	KeyPath       []byte          `json:"key_path,omitempty"`
	Rewrites      uint32          `json:"rewrites,omitempty"`
	Continuations uint32          `json:"continuations,omitempty"`
	Relatives     []ledger.TaskID `json:"relatives,omitempty"`

	// Since format 5; see task.Recovery.
	Undos  uint32 `json:"undos,omitempty"`
	Undone bool   `json:"undone,omitempty"`

	Retried bool `json:"retried,omitempty"`

	// Since format 6; see task.KeyedRun.
	Guarded bool `json:"guarded,omitempty"`
	Repeats bool `json:"repeats,omitempty"` // see task.RepeatOnNewState

	ParentRetries uint32 `json:"parent_retries,omitempty"` // inherited; see task.RetryPolicy
	ResumesChild  bool   `json:"resumes_child,omitempty"`
}

// Render converts a step to its API form.
func Render(s *task.Step) api.Step {
	out := api.Step{Seq: uint64(s.Seq), Name: s.Name, Kind: s.Kind.String(), State: s.State.String(), Value: text.Within(s.Value), Error: s.Error,
		ErrorCode: s.Code, DueAt: spec.TimePtr(s.DueMillis), Unread: s.Unread, Streamed: s.Streamed, Awaited: s.Awaited, Fingerprint: s.Fingerprint,
		By: s.By, OpenedAt: spec.TimeOf(s.OpenMillis), At: spec.TimeOf(s.Millis), Question: decodeQuestion(s.Question)}
	out.Scope, out.Unreached, out.Mismatched = s.Scope, s.Unreached, s.Mismatched
	out.Retryable, out.Undone = s.Retryable && s.Kind != task.StepSleep, s.Undone
	out.Outage = s.Outage
	out.Tries = s.Tries
	if out.SharedWith, out.UndoBlocked = s.UndoOutcome(); out.SharedWith != "" || out.UndoBlocked {
		out.ErrorCode = ""
	}
	out.MessageNumber = s.MessageNumber()
	if s.Kind == task.StepQuestion && s.State != task.StepDone {
		out.ReaddressedTo, out.By = s.By, ""
	}
	if s.Unreached { // so that every SDK, also an older one, requests the child again
		out.Fingerprint = ""
	}
	if awaitsRepetition(s) {
		out.State = api.StepOpen
		out.ErrorCode = ""
	}
	if !s.Child.IsZero() {
		out.TaskID = s.Child.String()
	}
	return out
}

// awaitsRepetition reports whether another caller has undone a step's child, so that the task's next run repeats the call.
// The ledger closes such a step without an error. A holder that saw it as failed would fail a valid workflow.
func awaitsRepetition(s *task.Step) bool {
	closed := s.State == task.StepFailed && s.Error == ""
	retired := s.Name != task.OriginalName(s.Name)
	return closed && s.Undone && s.Rewound && !retired
}

// maxRereads limits how often a read starts again because a step was erased or deleted meanwhile.
const maxRereads = 3

// readReplica reads steps from a replica as it is.
func readReplica(m *route.TaskMachine, q *readRequest) (r readResponse, err error) {
	var p task.StepPage
	var loading string
	var format uint8
	for range maxRereads {
		m.View(func(t *task.Tasks) {
			p, err = t.Steps(task.StepQuery{ID: q.ID, After: q.After, Names: q.Names, Awaited: q.Awaited, Children: q.Children})
			format = t.Format()
		})
		for i := 0; i < len(p.Steps) && err == nil && !q.NoValues && !q.SmallValues; i++ {
			loading = p.Steps[i].Name
			err = p.Steps[i].Load()
		}
		if !errors.Is(err, task.ErrPayloadGone) {
			break
		}
	}
	if errors.Is(err, task.ErrPayloadGone) {
		return r, problem.PayloadDamaged.Errorf("the value of step %q of task %s is damaged", loading, q.ID)
	}
	if err != nil {
		return r, problem.Internal(err)
	}
	if p.State == 0 {
		return r, problem.NoTask(q.ID.String())
	}
	r = readResponse{Seq: p.Seq, Need: p.Need, DueMillis: p.DueMillis, Finished: p.State.Terminal(), Fleet: p.Fleet,
		StepPage: api.StepPage{Steps: make([]api.Step, len(p.Steps)), Next: uint64(p.Next), More: p.Next < p.Seq, State: p.State.String(), Version: p.Version()}}
	r.Key = p.Run.Key
	r.Revision = int(p.Revision)
	r.Guarded = p.Run.Guarded
	r.Repeats = p.Run.OnNewState == task.RepeatOnNewState
	if !q.NoValues && !q.SmallValues {
		r.Requests = p.Requests
	}
	r.addRecovery(&p.Recovery)
	for i := range p.Steps {
		if q.NoValues || q.SmallValues && len(p.Steps[i].Value) > maxOutlineValue {
			p.Steps[i].Value = nil
		}
		if r.Steps[i] = Render(&p.Steps[i]); len(q.Names) > 0 {
			r.First = append(r.First, p.Steps[i].First)
		}
	}
	if q.Inherited {
		t, _, err := m.TaskWith(q.ID, task.PayloadContext)
		if err != nil {
			return r, problem.Internal(err)
		}
		r.Session, r.Owned, r.Path = t.Spec.Session, p.Owned, p.Path[:]
		r.ParentRetries = t.Spec.Retry.RetriesForChild()
		r.Salted = t.Txn != nil && t.Txn.Terms.Salt != [16]byte{}
		r.Classes = t.DataClasses().Sensitive()
		r.Traceparent, r.Tracestate, _ = spec.TraceOf(t.Spec.Context)
	}
	if q.Children && format >= ledger.Format4 {
		err = r.addTree(m, q.ID, &p)
	}
	return r, err
}

func (r *readResponse) addRecovery(x *task.Recovery) {
	r.Code, r.CodeSince = x.Code, uint64(x.CodeSince)
	r.Retried = x.RetriedMillis != 0
	r.Outage = x.RepeatsFailedStep()
	r.ResumesChild = x.ResumesChild()
	r.Undos, r.Undone = x.Undos, x.Undone
	if x.Rollbacks > 0 {
		r.Round = int(x.Rollbacks) + 1
	}
}

// addTree adds a task's parent and children.
func (r *readResponse) addTree(m *route.TaskMachine, id ledger.TaskID, p *task.StepPage) error {
	r.Path, r.KeyPath, r.Rewrites, r.Continuations = p.Path[:], p.KeyPath[:], p.Rewrites, p.Continuations
	r.Relatives = p.Relatives()
	for i := range p.Steps {
		if p.Steps[i].Kind == task.StepChild {
			r.Children = append(r.Children, childRowOf(&p.Steps[i]))
		}
	}
	if !p.Owned {
		return nil
	}
	t, _, err := m.Peek(id)
	if err != nil {
		return problem.Internal(err)
	}
	r.Parent = t.Spec.Parent
	return nil
}

// Kept returns the first page of a task's steps for its lease, or nil without steps or a key. The replica must be current.
// If budget, which Kept reduces by the page's size, is used up, the page is empty and its reader follows More.
func Kept(m *route.TaskMachine, t *task.Task, budget *int) (*api.StepPage, error) {
	switch {
	case t.Steps.Seq == 0 && t.Steps.Run.Key == "":
		return nil, nil
	case *budget <= 0:
		r := readResponse{StepPage: api.StepPage{Steps: []api.Step{}, More: true, Key: t.Steps.Run.Key, Revision: int(t.Steps.Revision)}}
		r.addRecovery(&t.Steps.Recovery)
		return &r.StepPage, nil
	}
	r, err := readReplica(m, &readRequest{ID: t.ID})
	for i := range r.Steps {
		*budget -= len(r.Steps[i].Value) + len(r.Steps[i].Error) + len(r.Steps[i].Name) + renderedStepBytes
	}
	*budget -= len(r.Requests) * api.MaxRecordedRequestBytes
	r.State = ""
	return &r.StepPage, err
}

// renderedStepBytes estimates the size of a step's JSON without its texts.
const renderedStepBytes = 256

// read returns steps. The read is linearizable, or at least as new as q.MinSeq if that is set, unless ctx allows
// stale reads.
func (s *Service) read(ctx context.Context, q readRequest) (readResponse, error) {
	if m := s.TaskShard(q.ID.Shard()); m != nil && q.MinSeq > 0 {
		if r, err := readReplica(m, &q); err == nil && r.Seq >= q.MinSeq {
			return r, nil
		}
	}
	if s.FormatOf(spec.ControlShard) < ledger.Format3 { // the leader may not know the method, and no task has steps
		t, err := s.tasks.Task(ctx, q.ID.String(), 0)
		return readResponse{StepPage: api.StepPage{Steps: []api.Step{}, State: t.State}, Finished: t.CompletedAt != nil, Fleet: t.FleetID}, err
	}
	return route.Read(ctx, s.Router, q.ID.Shard(), route.MethodSteps, q, s.readHere)
}

// catchUpWait is how long a read of several pages waits for the local replica, before it asks the leader for each page.
const catchUpWait = 50 * time.Millisecond

// nextPage returns the request that follows q, whose response was r.
//
// Seq counts only new and finished steps, so a replica with the leader's Seq may still lack a retry, which deletes steps
// and marks children as unreached. The local replica therefore serves later pages only if it catches up after the first.
func (s *Service) nextPage(ctx context.Context, q readRequest, r *readResponse) readRequest {
	isCurrent := q.MinSeq > 0
	if q.After == 0 && s.TaskShard(q.ID.Shard()) != nil {
		ctx, cancel := context.WithTimeout(ctx, catchUpWait)
		defer cancel()
		isCurrent = s.WaitCaughtUp(ctx, q.ID.Shard()) == nil
	}
	if isCurrent {
		q.MinSeq = r.Seq
	}
	q.After = uint32(r.Next)
	return q
}

// readHere reads steps on the shard's leader.
func (s *Service) readHere(ctx context.Context, q readRequest) (readResponse, error) {
	m, err := s.CurrentShard(ctx, q.ID.Shard())
	if err != nil {
		return readResponse{}, err
	}
	changed, stop := m.Steps.Next(q.ID)
	defer stop()
	r, err := readReplica(m, &q)
	if err != nil || q.Wait <= 0 || r.Seq != q.Seen || r.Finished {
		return r, err
	}
	AwaitChange(ctx, s.Router, changed, min(q.Wait, remoteWait))
	return readReplica(m, &q)
}

// Intervals of a long poll.
const (
	remoteWait = time.Second           // one wait on the leader, for a node without a replica
	localWait  = 5 * time.Second       // then the leader is asked, because the local replica may be cut off or removed
	dueRetry   = 20 * time.Millisecond // the leader's clock may be behind
)

// AwaitChange waits for a change, and reports whether there was one.
func AwaitChange(ctx context.Context, r *route.Router, changed <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-changed:
		return true
	case <-t.C:
	case <-ctx.Done():
	case <-r.Leaving:
	case <-r.Ctx.Done():
	}
	return false
}

// await repeats a read until enough accepts it, the task finishes or the wait ends. No timer watches the steps of a
// task that is not suspended, so await also has the ledger finish those that become due.
func (s *Service) await(ctx context.Context, q readRequest, wait time.Duration, enough func(*readResponse) bool) (readResponse, error) {
	end, proposed := time.Now().Add(wait), false
	for {
		var changed <-chan struct{}
		stop := func() {}
		m := s.TaskShard(q.ID.Shard())
		if m != nil {
			changed, stop = m.Steps.Next(q.ID)
		}
		r, err := s.read(ctx, q)
		untilDue := wait + time.Second
		if r.DueMillis != 0 && !r.Finished && r.Need == 0 {
			untilDue = time.Duration(r.DueMillis-s.LedgerMillis()) * time.Millisecond
		}
		left := time.Until(end)
		q.MinSeq, q.Wait = 0, 0
		switch {
		case err == nil && untilDue <= 0 && !proposed:
			s.Do(ctx, q.ID.Shard(), []ledger.Command{&task.Due{ID: q.ID}}) // the next read shows the outcome
		case err != nil || r.Finished || enough(&r) || left <= 0 || ctx.Err() != nil || s.Closing():
			stop()
			return r, err
		case m == nil && s.FormatOf(spec.ControlShard) >= ledger.Format3:
			q.Wait, q.Seen = min(left, max(untilDue, dueRetry)), r.Seq
		case AwaitChange(ctx, s.Router, changed, min(left, max(untilDue, dueRetry), localWait)):
			q.MinSeq = r.Seq + 1
		case ctx.Err() != nil || s.Closing():
			stop()
			return r, nil
		}
		proposed = untilDue <= 0 && !proposed
		stop()
	}
}

// List returns a page of the steps that changed after the given number. It waits for one for at most the given
// duration, unless the task has finished.
func (s *Service) List(ctx context.Context, id string, after uint64, wait time.Duration) (api.StepPage, error) {
	tid, err := s.TaskID(id)
	if err != nil {
		return api.StepPage{}, err
	}
	q := readRequest{ID: tid, After: uint32(min(after, 1<<32-1))}
	r, err := s.await(ctx, q, min(wait, lease.MaxWait), func(r *readResponse) bool { return len(r.Steps) > 0 || r.More })
	r.StepProtocol, r.LedgerFormat = VersionsOf(s.FormatOf(spec.ControlShard))
	return r.StepPage, err
}

// Awaited returns the first steps that a suspended task waits for, and how many of all its awaited steps must finish.
func (s *Service) Awaited(ctx context.Context, id ledger.TaskID) (list []api.Step, need int, err error) {
	r, err := s.read(ctx, readRequest{ID: id, Awaited: true, NoValues: true})
	return r.Steps, int(r.Need), err
}

// maxOutlineValue is the size of the largest value in an outline. Any description of a file fits.
const maxOutlineValue = 2 << 10

// Outline returns all steps of a task, without their large values.
func (s *Service) Outline(ctx context.Context, id string) (all []api.Step, err error) {
	tid, err := s.TaskID(id)
	if err != nil {
		return nil, err
	}
	place := map[string]int{}
	for q := (readRequest{ID: tid, SmallValues: true}); ; {
		r, err := s.read(ctx, q)
		if err != nil {
			return nil, err
		}
		all = slices.Grow(all, len(r.Steps))
		for _, step := range r.Steps {
			if i, ok := place[step.Name]; ok { // it finished after an earlier page was read
				all[i] = step
			} else {
				place[step.Name], all = len(all), append(all, step)
			}
		}
		if !r.More {
			return all, nil
		}
		q = s.nextPage(ctx, q, &r)
	}
}

// ValueOf returns the value of a task's step, or nil if it has none.
func (s *Service) ValueOf(ctx context.Context, id, name string) ([]byte, error) {
	tid, err := s.TaskID(id)
	if err != nil {
		return nil, err
	}
	r, err := s.read(ctx, readRequest{ID: tid, Names: []string{name}})
	if err != nil || len(r.Steps) == 0 {
		return nil, err
	}
	return r.Steps[0].Value, nil
}
