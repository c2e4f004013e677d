//go:build e2e

package advicetest_test

import "github.com/quorate/quorate/node/api"

func init() {
	taskCases = append(taskCases, adviceCase{"failed dependency", single, failedDependency})
}

func failedDependency(o *operator) {
	first := must(o.Admin.Submit(o.ctx, job))(o.t).TaskID
	next := job
	next.After = []string{first}
	second := must(o.Admin.Submit(o.ctx, next))(o.t).TaskID
	o.ok(o.Admin.Cancel(o.ctx, first, ""))
	o.ok(o.Admin.Wait(o.ctx, second))
	o.why(second)
	o.follow("task retry").shows("2 retried")
	o.take(job.Action, job.Target).settle(api.Settlement{Verdict: api.VerdictComplete})
	o.completes(second)
}
