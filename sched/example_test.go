package sched_test

import (
	"fmt"

	"github.com/quorate/quorate/sched"
)

// A worker takes only the tasks that match its capabilities, and the higher priority first.
func Example() {
	const now = 1000
	const normal, critical = sched.Band(1), sched.Band(3)
	s := sched.New(sched.Config{NowMillis: func() int64 { return now }})

	tasks := []string{"build the docs", "deploy the site", "build the hotfix"} // by handle
	s.Push(0, s.Class("build:docs"), normal, now)
	s.Push(1, s.Class("deploy:web"), critical, now)
	s.Push(2, s.Class("build:go"), critical, now)

	builder := s.AddWorker(sched.WorkerConfig{Name: "builder", Capabilities: []string{"build:*"}})
	defer builder.Close()
	taken := make([]sched.Handle, 1)
	for builder.TryTake(taken) > 0 {
		fmt.Println(tasks[taken[0]])
	}
	// Output:
	// build the hotfix
	// build the docs
}
