package orders

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// rents names the payment of each scheduled run. Two runs of one time share a name, so the bank reports the second.
//
// The exception is a time that a lost cluster has fired early, because its clocks were ahead. If the restored data lacks
// that run and the time is still to come, the new cluster has no way to know of it, and rightly fires the time.
type rents struct {
	mu     sync.Mutex // guards the fields below
	byTask map[string]*rentRun
	lost   map[string]int // by a run's key: the number of restores that have lost its early run
}

type rentRun struct {
	key     string // the task's idempotency key, which ends with the scheduled time and a number
	payment string
	seenAt  time.Time
}

func newRents() *rents { return &rents{byTask: map[string]*rentRun{}, lost: map[string]int{}} }

// paymentOf returns the name under which a run pays. It is the same in every attempt.
func (r *rents) paymentOf(taskID, key string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byTask[taskID] == nil {
		r.byTask[taskID] = &rentRun{key: key, payment: fmt.Sprint(key, "#", r.lost[key]), seenAt: time.Now()}
	}
	return r.byTask[taskID].payment
}

// restoring notes a restore that may lose the runs since completeUntil.
func (r *rents) restoring(completeUntil time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, run := range r.byTask {
		stamp := strings.TrimPrefix(run.key[:strings.LastIndex(run.key, ":")], "schedule:"+scheduleName+":")
		scheduled, err := time.Parse(time.RFC3339, stamp)
		if err != nil {
			return fmt.Errorf("the key of a scheduled run: %w", err)
		}
		if scheduled.After(time.Now()) && !run.seenAt.Before(completeUntil) {
			r.lost[run.key]++
		}
	}
	return nil
}
