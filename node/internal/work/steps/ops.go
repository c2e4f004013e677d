package steps

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Steps"}

// ListInput requests the steps of a task that changed after a number.
type ListInput struct {
	ID    string        `path:"id"`
	After *uint64       `query:"after"`
	Wait  time.Duration `query:"wait"`
}

// Operations on steps.
var (
	_ = ops.Declare(Ops, "save_steps", "POST /v1/tasks/{id}/steps", "Save values of a held task, or open children, sleeps, signals and questions. A step that exists is returned unchanged.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Service).Save), ops.Client("SaveSteps"), ops.Limit(ops.Many))
	_ = ops.Declare(Ops, "save_steps_batch", "POST /v1/steps", "Save steps of several held tasks. Returns one verdict per task, in order.",
		ops.Work, ops.Checked(scopeBatch), (*Service).SaveMany, ops.Limit(ops.Many))
	ListOp = ops.Declare(Ops, "list_steps", "GET /v1/tasks/{id}/steps", "List a task's steps that changed after the number in ?after=, waiting up to ?wait= for one.",
		ops.View, ops.Checked(scopeList), func(s *Service, ctx context.Context, in ListInput) (api.StepPage, error) {
			page, err := s.List(ctx, in.ID, *cmp.Or(in.After, new(uint64)), in.Wait)
			if err != nil || len(page.Steps) == 0 {
				return page, err
			}
			id, _ := ledger.ParseTaskID(in.ID) // List has accepted it
			if err := s.tasks.NoteContentRead(ctx, id); err != nil {
				return api.StepPage{}, err
			}
			return page, nil
		})
	OutlineOp = ops.Declare(Ops, "outline_steps", "", "List all steps of a task, without their large values.",
		ops.View, ops.OfTask(""), (*Service).Outline)
	_ = ops.Declare(Ops, "suspend", "POST /v1/tasks/{id}/suspend", "End a lease without using an attempt. The task is ready again when enough of the named steps have finished.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Service).Suspend), ops.Client("Suspend"), ops.Limit(ops.Many))
	_ = ops.Declare(Ops, "continue", "POST /v1/tasks/{id}/continue", "End a lease, and start the task again with a new input and without steps. Its unread signals stay.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Service).Continue))
	ForkOp = ops.Declare(Ops, "fork", "POST /v1/tasks/{id}/fork", "Submit a copy of a task that has its steps before from_step. The copy does not repeat the original's effects.",
		ops.Submit, ops.OfTask("ID"), ops.WithID(func(s *Service, ctx context.Context, id string, r api.ForkRequest) (api.Task, error) {
			return s.tasks.Fork(ops.As(ctx, r.By), id, r)
		}))
	SignalOp = ops.Declare(Ops, "signal", "POST /v1/tasks/{id}/signals", "Send a signal to a task, which needs the role submitter or agent, or answer its question of that name. The addressee of a question may answer with any role.",
		ops.View, ops.OfTask("ID"), ops.WithID((*Service).Signal), ops.Client("Signal"))
	_ = ops.Declare(Ops, "create_callback", "POST /v1/tasks/{id}/callbacks", "Create the ticket of a callback URL for a held task. It grants nothing until the task has saved it.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Service).CreateCallback), ops.Client("CreateCallback"))
	_ = ops.Declare(Ops, "readdress_question", "POST /v1/tasks/{id}/readdress", "Let another person answer an open question, in place of its addressee.",
		ops.Operate, ops.OfTask("ID"), ops.WithID((*Service).Readdress), ops.Client("Readdress"))
	QuestionsOp = ops.Declare(Ops, "list_questions", "GET /v1/questions", "List the open questions of unfinished tasks.",
		ops.View, ops.InFleet("FleetID"), (*Service).Questions, ops.Client("Questions"), ops.StaleReads)
)

// Batch is the input of a batch of steps.
type Batch struct {
	api.StepsBatch
	denied map[int]error // set by the access check, by index
}

// scopeBatch marks the entries of a batch that the caller may not save, so that one missing task fails only its own.
func scopeBatch(ctx context.Context, t *ops.Table, b *Batch) error {
	b.denied = map[int]error{}
	for i := range b.Tasks[:min(len(b.Tasks), api.MaxBatch)] {
		x := &b.Tasks[i]
		if i == 0 || x.AgentID != b.Tasks[i-1].AgentID {
			if err := ops.CheckActAs(ctx, t, x.AgentID); err != nil {
				return err
			}
		}
		if err := ops.LeasedTaskVisible(ctx, t, x.TaskID); err != nil {
			b.denied[i] = err
		}
	}
	return nil
}

// scopeList admits the callers who may see the task, and the pool agent that holds it.
func scopeList(ctx context.Context, t *ops.Table, in *ListInput) error {
	read := ops.Wait{ID: in.ID, Wait: in.Wait}
	err := tasks.VisibleOrHeld(ctx, t, &read)
	if err == nil && read.Wait < in.Wait {
		in.Wait = min(in.Wait, poolWait)
	}
	return err
}

// poolWait limits the long poll of a pool's agent, whose access ends with its lease.
const poolWait = time.Second
