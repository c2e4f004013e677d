package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Errors of steps, signals and questions.
var (
	InvalidStep = declare(entry{
		code: "invalid_step", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "A step, signal or suspension has a missing or invalid field.",
		hint:    "correct the request; the task's saved steps are unchanged",
	})
	StepDiffers = declare(entry{
		code: "step_differs", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "A call does not match the saved step of its name: it has another kind, child or question, or in strict mode other arguments.",
		hint:    "make the handler repeat its earlier request, or run `quorate task retry ID --from-step NAME`. An effect that has happened stays; under a new name and with another input, a second one is performed",
	})
	StepUnreached = declare(entry{
		code: "step_unreached", status: 429, layer: 4, retry: api.RetryLater,
		meaning: "The request depends on a child that is still being created, or that its parent's changed code has not reached.",
		hint:    "repeat the request later; a child that its parent never reaches is cancelled when the parent ends",
	})
	RetryNeedsChoice = declare(entry{
		code: "retry_needs_choice", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "Other steps ran after the failure, and may have undone the work before it, the task has lost a lock, an effect has the URL of a callback that would be replaced, or a keyed run has had an effect and its key has a newer state. Nothing was retried.",
		hint:    "if that work still stands, repeat the request with --force or --from-step; otherwise submit it again with new keys",
	})
	FailureHandled = declare(entry{
		code: "failure_handled", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The task is a child whose workflow has gone past its failure, or was cancelled. Nothing was retried.",
		hint:    "retry the workflow if it has failed; --force runs the child alone, even if another step has replaced it",
	})
	StepTooLarge = declare(entry{
		code: "step_too_large", status: 413, layer: 4, retry: api.RetryNo,
		meaning: "A step's value or file, or all of a task's together, exceed a size limit.",
		hint:    "store large data as a file or elsewhere, and save a reference",
	})
	TooManySteps = declare(entry{
		code: "too_many_steps", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "The request or the task has too many steps, or the task has too many unread signals.",
		hint:    "send at most 256 steps at once, let a long loop continue with fresh steps, and let a task read its signals",
	})
	taskFinished = declare(entry{
		code: "task_finished", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The task has finished, so it receives no signal or answer.",
		hint:    "read its outcome with `quorate task get`; if it failed, retry it first",
	})
	alreadyAnswered = declare(entry{
		code: "already_answered", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The question was already answered, or has timed out.",
		hint:    "see the outcome with `quorate task steps`",
	})
	isQuestion = declare(entry{
		code: "is_question", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The signal's name is that of a question. The API then answers the question instead of returning this error.",
		hint:    "answer the question with `quorate task answer`",
	})
	NotAddressee = declare(entry{
		code: "not_addressee", status: 403, layer: 4, retry: api.RetryNo,
		meaning: "The question is addressed to someone else.",
		hint:    "answer with the addressee's token or, on a cluster without authentication, with --by NAME",
	})
	InvalidAnswer = declare(entry{
		code: "invalid_answer", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "The answer does not match the question's schema.",
		hint:    "the question is still open; see its schema with `quorate task questions --json`",
	})
)

// RefusedStep converts the ledger's rejection of a step command to an API error.
func RefusedStep(o ledger.Outcome, id ledger.TaskID) *api.Error {
	var e *api.Error
	switch o.Code {
	case ledger.Invalid:
		e = InvalidStep.Errorf("%s", o.Detail)
	case ledger.TaskFinished:
		e = taskFinished.Errorf("task %s is %s, and receives no signal or answer", id, o.State)
	case ledger.KeyReused:
		e = idempotencyKeyReused.Errorf("signal %s was sent with the same key and another value", o.Detail)
	case ledger.InProgress:
		e = inProgress.Errorf("%s", o.Detail).WithHint("upload the file again")
	default:
		return Refused(o, id)
	}
	if e = withTask(id.String(), e); o.State != 0 {
		e.State = o.State.String()
	}
	return e
}
