//go:build e2e

package advicetest_test

func init() {
	taskCases = append(taskCases, adviceCase{"failed command", secure, failedCommand})
}

func failedCommand(o *operator) {
	id := o.start(job).fail()
	o.why(id)
	o.follow("task retry")
	o.completes(id)
}
