package delivery

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

// The agents.
const (
	courier = "courier"
	tracker = "tracker" // runs the hooks
)

const (
	maxLeases = 8 // of one poll
	pollWait  = 2 * time.Second
)

// work leases tasks until ctx ends, and performs each in a goroutine of its own.
func (l *Load) work(ctx context.Context, agent string, actions ...string) {
	for ctx.Err() == nil {
		sent := time.Now()
		leases, err := l.poll(ctx, agent, pollWait)
		if caller.CodeOf(err) == "agent_not_registered" { // at first, and after a restore
			l.register(ctx, agent, actions...)
		}
		if err != nil {
			caller.Sleep(ctx, caller.RetryPause)
		}
		for _, lease := range leases {
			l.workers.Go(func() { l.perform(ctx, agent, sent, &lease) })
		}
	}
}

func (l *Load) register(ctx context.Context, agent string, actions ...string) {
	manifest := api.Manifest{AgentID: agent}
	for _, action := range actions {
		manifest.Capabilities = append(manifest.Capabilities, api.Capability{Action: action, Target: target})
	}
	_ = post(ctx, l.admin, "/v1/agents/register", manifest, nil) // after a failure, the next poll is rejected again
}

func (l *Load) poll(ctx context.Context, agent string, wait time.Duration) ([]api.Lease, error) {
	var response api.Leases
	err := l.admin.Call(ctx, http.MethodPost, "/v1/leases", api.LeaseRequest{AgentID: agent, Max: maxLeases, WaitSeconds: wait.Seconds()}, &response)
	return response.Tasks, err
}

// perform runs one attempt of a job or of its hook. It completes the tasks of abandoned jobs without a check.
func (l *Load) perform(ctx context.Context, agent string, polled time.Time, lease *api.Lease) {
	var subject struct {
		Name  string `json:"input"`
		Epoch uint64 `json:"epoch"`
	}
	var err error
	if lease.Action == workAction {
		err = json.Unmarshal(lease.Input, &subject.Name)
	} else {
		err = json.Unmarshal(lease.Context, &subject)
	}
	j := l.job(subject.Name)
	switch {
	case err != nil || j == nil: // the task belongs to a probe, or to a different request with a key that a restore has lost
	case lease.Action == workAction && l.attempt(ctx, j, polled, lease):
		return
	case lease.Action == verifyAction && l.verify(ctx, j, subject.Epoch, lease):
		return
	case lease.Action == rollbackAction:
		j.with(func() { j.rollBack(time.Now()) })
	}
	done := &api.Settlement{TaskID: lease.TaskID, Epoch: lease.Epoch, Verdict: api.VerdictComplete, Result: json.RawMessage("true")}
	_, _ = l.settle(ctx, agent, done) // after a rejection, the task is leased again
}

// attempt acts as the holder of a job's task. It returns false if the job is abandoned.
func (l *Load) attempt(ctx context.Context, j *job, polled time.Time, lease *api.Lease) bool {
	var report *api.Settlement
	var sent time.Time
	checked := j.with(func() {
		sent = time.Now()
		until := promise.PromisedEnd(polled, sent, caller.Seconds(lease.LeaseSeconds), lease.ExpiresAt)
		report = j.leased(sent, lease, until, !l.clockWasWrong.Load())
	})
	if report == nil {
		return checked
	}
	var verdict api.SettleVerdict
	node, err := sendAnywhere(ctx, l.admin, settler(courier, []api.Settlement{*report}, &verdict))
	acknowledged := err == nil && j.with(func() { j.settled(time.Now(), sent, lease.Attempt, report) })
	if acknowledged && !j.keyless {
		l.repeatReport(ctx, j, *report, node, verdict)
	}
	return true
}

// verify acts as the verifier of an epoch. It returns false if the job is abandoned.
func (l *Load) verify(ctx context.Context, j *job, epoch uint64, lease *api.Lease) bool {
	vague := draw(l, inconclusiveAnswers...)
	report := &api.Settlement{TaskID: lease.TaskID, Epoch: lease.Epoch, Verdict: api.VerdictComplete}
	var said premise
	if !j.with(func() { report.Result, said = j.verify(time.Now(), epoch, vague) }) {
		return false
	}
	if said == hookFailed {
		report.Verdict = api.VerdictFail
		report.Error = "the target's records are unavailable"
	}
	if state, err := l.settle(ctx, tracker, report); err == nil {
		j.with(func() { j.verified(epoch, said, state) })
	}
	return true
}

// settle repeats a report until the cluster has accepted or rejected it, and returns the task's state.
func (l *Load) settle(ctx context.Context, agent string, report *api.Settlement) (state string, err error) {
	var verdict api.SettleVerdict
	_, err = sendAnywhere(ctx, l.admin, settler(agent, []api.Settlement{*report}, &verdict))
	return verdict.State, err
}
