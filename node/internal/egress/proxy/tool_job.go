package proxy

// A job is what MCP calls a task: the server answers a tool call with a handle, and reports the outcome later. The
// protocol makes a job's ID unique at its server, so any session's report about it counts.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"log/slog"
	"net/http"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
)

// jobRenewMillis is how often a node renews the action of a job that is being polled.
const jobRenewMillis = 60_000

// endingOfJob returns the ending for a job's status. It is detached while the job runs.
func endingOfJob(job, status string) toolEnding {
	switch status {
	case mcpwire.JobCompleted:
		return completedEnding("complete")
	case mcpwire.JobFailed:
		return toolEnding{reason: "the server's task failed"}
	case mcpwire.JobCancelled: // a server need not stop or undo the work
		return unknownEnding("the server's task was cancelled")
	}
	if job == "" {
		return unknownEnding("the server's task has no readable ID")
	}
	return toolEnding{detached: true, job: job}
}

// jobReportedBy returns the job that a server's message describes, or "", and the ending of its action.
func (c *call) jobReportedBy(report mcpwire.Report) (job string, ending toolEnding) {
	method := c.message.Method
	switch {
	case report.Outcome == mcpwire.JobNotice:
		return report.JobID, endingOfJob(report.JobID, report.JobStatus)
	case c.in.Method == http.MethodGet: // a resumed response
		job = report.JobID
	case method == "tasks/get", method == "tasks/result", method == "tasks/cancel":
		job = c.message.Name
	}
	isResult := method == "tasks/result" || method == "" && report.JobStatus == ""
	switch {
	case report.Code == mcpwire.CodeInvalidParams && method != "tasks/cancel":
		return job, unknownEnding("the server does not know its task any more")
	case c.status != http.StatusOK, report.NotStarted():
		return "", ending
	case isResult && report.Code == mcpwire.CodeInternalError: // of the job, or only of this request
		return job, unknownEnding("the server could not return the result of its task")
	case isResult && report.Outcome == mcpwire.Completed:
		return job, endingOfJob(job, mcpwire.JobCompleted)
	case isResult:
		return job, endingOfJob(job, mcpwire.JobFailed)
	}
	return job, endingOfJob(job, report.JobStatus)
}

// noteJob settles or renews the action of the job that a server's message describes.
func (c *call) noteJob(report mcpwire.Report) {
	n := c.n
	job, ending := c.jobReportedBy(report)
	if job == "" || ending.detached && !c.jobRenewalDue(job) {
		return
	}
	stored := make(chan struct{})
	n.unsettled.Add(1)
	n.Background(func() {
		defer n.unsettled.Add(-1)
		defer close(stored)
		n.storeWithRetries(n.Ctx, slog.String("credential", c.name), func(ctx context.Context) error { return c.updateJob(ctx, job, ending) })
	})
	select {
	case <-stored:
	case <-time.After(settleWait):
	}
}

func (c *call) jobRenewalDue(job string) bool {
	digest := sha256.Sum256([]byte(job))
	key, now := listingKey{c.name, c.place.escaped, string(digest[:])}, c.n.NowMillis()
	if now < c.n.renewedJobs.get(key).at+jobRenewMillis {
		return false
	}
	c.n.renewedJobs.put(key, listing{at: now})
	return true
}

// updateJob applies an ending to every action that awaits a job. A server may return one job for several calls.
func (c *call) updateJob(ctx context.Context, job string, ending toolEnding) error {
	name, err := c.nameAtEndpoint(ctx, "job", job)
	if err != nil {
		return err
	}
	states := statesWithoutOutcome
	if ending.detached || ending.unknown {
		states = []string{ledger.StateRunning.String()}
	}
	var failure error
	err = c.n.eachDetached(ctx, c.name, states, func(action *api.Task) {
		var awaited awaitedOutcome
		switch {
		case json.Unmarshal(action.Checkpoint.State, &awaited) != nil || awaited.Job != name:
		case ending.detached:
			failure = cmp.Or(failure, c.adopt(action, jobLease).renew(ctx))
		default:
			failure = cmp.Or(failure, c.adopt(action, jobLease).settle(ctx, ending))
		}
	})
	return cmp.Or(err, failure)
}
