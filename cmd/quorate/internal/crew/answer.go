package crew

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client/durable"
)

// ask suspends the task until a person answers.
func (j *job) ask(ctx context.Context, question string) error {
	j.Round++
	j.Accepted = false
	j.leaveQueue()
	j.Phase, j.Question, j.QuestionStep = backlog.PhaseAsk, tail(text.Redact(question), maxQuestion), fmt.Sprintf("question-%d", j.Round)
	j.note("needs you: %s", display.Short(j.Question, 300))
	return j.save(ctx)
}

func (j *job) awaitAnswer(ctx context.Context) error {
	j.releaseSlot()
	answer, err := durable.Ask[string](ctx, j.QuestionStep, j.Question, durable.Schema(`{"type":"string"}`))
	if err != nil {
		return err
	}
	if j.Commit != "" && strings.HasPrefix(j.Question, lostPrefix) && errors.Is(j.Repo.Fetch(ctx, j.change()), repo.ErrMissing) {
		j.State = backlog.State{Round: j.Round, Cost: j.Cost}
	}
	reply := replyPrompt(j.Question, answer)
	if j.Outage.Turns > 0 && j.Feedback != "" { // no model has read the earlier feedback
		reply = tail(j.Feedback, board.MaxTextBytes) + "\n\n" + reply
	}
	j.Feedback = reply
	j.Repairs = 0
	j.Outage = backlog.Outage{}
	return j.enter(ctx, backlog.PhaseWork)
}

const lostPrefix = "The task's work is not in this clone."

// lost asks a person before a task whose work is elsewhere starts again.
func (j *job) lost(ctx context.Context) error {
	return j.ask(ctx, fmt.Sprintf("%s It was saved on the branch %s of %s. After a reply, a run that has this branch continues from it, and any other run starts the task again.", lostPrefix, j.Branch, j.Store))
}
