package delivery

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
)

const (
	// approvalDelay lets a worker take a task that should be waiting for its approval.
	approvalDelay = time.Second
	watchWait     = "3s"
)

// changes each turn a request into a different one.
var changes = []func(*api.TaskSpec){
	func(s *api.TaskSpec) { s.Action = "collect" },
	func(s *api.TaskSpec) { s.Target = "postman" },
	func(s *api.TaskSpec) { s.Input = json.RawMessage(`"another parcel"`) },
	func(s *api.TaskSpec) { s.Context = json.RawMessage(`{"fragile":true}`) },
	func(s *api.TaskSpec) { s.Description = "another parcel" },
	func(s *api.TaskSpec) { s.SessionID = "another-session" },
}

// order submits a job's task and follows it to its end. It uses the task's key again before or after that end.
func (l *Load) order(ctx context.Context, j *job) {
	id, ok := l.submit(ctx, j)
	if !ok {
		return
	}
	if j.isEffect() {
		l.judge(ctx, j, id)
	}
	if j.keyless {
		l.watch(ctx, j, id)
	} else if draw(l, true, false) {
		l.reuseKey(ctx, j)
		l.watch(ctx, j, id)
	} else {
		l.watch(ctx, j, id)
		l.reuseKey(ctx, j)
	}
	if j.revived {
		l.retryDeadLetter(ctx, j, id)
	}
}

// submit returns the ID of the job's task, unless the job is over.
func (l *Load) submit(ctx context.Context, j *job) (id string, ok bool) {
	var verdict api.SubmitVerdict
	var err error
	if j.keyless { // a repeat could create a second task
		err = l.admin.Call(ctx, http.MethodPost, "/v1/tasks", j.spec, &verdict)
	} else {
		err = post(ctx, l.admin, "/v1/tasks", j.spec, &verdict)
	}
	j.with(func() {
		j.note(time.Now(), "its submission returns %+v, %v", verdict, err)
		j.checks.Checked(ruleOperation)
		switch {
		case err == nil:
			j.identify(verdict.TaskID)
			ok = true
		case j.keyless:
			j.abandoned = true
		case ctx.Err() == nil:
			j.violation(ruleOperation, "cannot be submitted: %v", err)
		}
	})
	return verdict.TaskID, ok
}

// judge approves or rejects an effect after a delay.
func (l *Load) judge(ctx context.Context, j *job, id string) {
	caller.Sleep(ctx, approvalDelay)
	j.with(func() {
		j.note(time.Now(), "a person has decided")
		j.checks.Checked(ruleApproval)
		j.approved = !j.rejected
	})
	// After a restore, even a new effect may be verified before it awaits its approval. Then watch repeats this request.
	l.sendJudgement(ctx, j, id)
}

func (l *Load) sendJudgement(ctx context.Context, j *job, id string) {
	verb := "/approve"
	if j.rejected {
		verb = "/reject"
	}
	err := post(ctx, l.person, "/v1/tasks/"+id+verb, api.Judgement{By: approver}, nil)
	j.with(func() { j.note(time.Now(), "%s returns %v", verb, err) }) // a repeat may find that the task has moved on
}

// reuseKey sends an equivalent request with the job's key, and then a different one.
func (l *Load) reuseKey(ctx context.Context, j *job) {
	same := j.spec
	same.Guarantee = draw(l, same.Guarantee, aliases[same.Guarantee])
	same.Priority = draw(l, "", "high")
	var verdict api.SubmitVerdict
	err := post(ctx, l.admin, "/v1/tasks", same, &verdict)
	checked := ctx.Err() == nil && j.with(func() {
		j.checks.Checked(ruleKey)
		if err != nil || verdict.TaskID != j.id {
			j.violation(ruleKey, "is repeated with the level %q and the priority %q, which returns %+v, %v", same.Guarantee, same.Priority, verdict, err)
		}
	})
	if !checked {
		return
	}
	different := j.spec
	draw(l, changes...)(&different)
	err = post(ctx, l.admin, "/v1/tasks", different, nil)
	if ctx.Err() != nil {
		return
	}
	j.with(func() {
		j.checks.Checked(ruleKeyReused)
		if caller.CodeOf(err) != "idempotency_key_reused" {
			j.violation(ruleKeyReused, "has its key reused for %+v, which returns the error %v", different, err)
		}
	})
}

// watch reads a task until it has ended or the job is over. It also acts for a late holder and for a person.
func (l *Load) watch(ctx context.Context, j *job, id string) {
	var decided uint64 // the epoch whose doubt the previous request should have ended
	for ctx.Err() == nil {
		wait := watchWait
		if decided != 0 {
			wait = "0s"
		}
		var task api.Task
		err := l.admin.Call(ctx, http.MethodGet, "/v1/tasks/"+id+"?wait="+wait, nil, &task)
		more := false
		j.with(func() { more = j.read(time.Now(), &task, err, decided) })
		switch {
		case !more:
			return
		case err != nil:
			caller.Sleep(ctx, caller.RetryPause)
		case task.State == "unknown":
			decided = l.decide(ctx, j, &task)
		case task.State == "awaiting_approval":
			l.sendJudgement(ctx, j, id)
		default:
			decided = 0
		}
	}
}

// decide sends a late report or a resolution for an unknown task, and returns its epoch. It returns 0 if a hook must decide.
func (l *Load) decide(ctx context.Context, j *job, t *api.Task) (epoch uint64) {
	var late *api.Settlement
	var ruling *api.Resolution
	j.with(func() {
		if late = j.lateReport(time.Now(), t); late == nil {
			ruling = j.resolution(time.Now(), t)
		}
	})
	var err error
	switch {
	case late != nil:
		_, err = l.settle(ctx, courier, late)
	case ruling != nil:
		err = post(ctx, l.person, "/v1/tasks/"+t.TaskID+"/resolve", ruling, nil)
	default:
		return 0
	}
	j.with(func() { j.note(time.Now(), "that request returns %v", err) }) // a repeat may be stale, so the next read decides
	return t.Epoch
}
