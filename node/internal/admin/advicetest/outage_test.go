//go:build e2e

package advicetest_test

import "github.com/quorate/quorate/node/api"

func longBackoff(o *operator) {
	id := o.start(job).settle(api.Settlement{Verdict: api.VerdictFail, Error: "503", Outage: true, RetryAfterSeconds: 3600})
	o.why(id).shows("is unavailable")
	o.follow("task retry")
	o.completes(id)
}
