package tally

import (
	"fmt"
	"sync"
)

// Tally counts the checks of one checker. It is safe for concurrent use.
type Tally struct {
	checker string

	mu     sync.Mutex // guards counts
	counts map[string]int
}

// New returns a tally in which each of the checker's rules has the count 0.
func New(checker string, rules ...string) *Tally {
	t := &Tally{checker: checker, counts: map[string]int{}}
	for _, rule := range rules {
		t.counts[rule] = 0
	}
	return t
}

// Checked counts one check of a rule. It panics if the rule was not declared.
func (t *Tally) Checked(rule string) { t.Add(rule, 1) }

// Add counts n checks of a rule. It panics if the rule was not declared.
func (t *Tally) Add(rule string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, declared := t.counts[rule]; !declared {
		panic(fmt.Sprintf("tally: %s has not declared the rule %q", t.checker, rule))
	}
	t.counts[rule] += n
}

// Counts returns the number of checks so far, by full name.
func (t *Tally) Counts() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts := make(map[string]int, len(t.counts))
	for rule, n := range t.counts {
		counts[t.checker+"/"+rule] = n
	}
	return counts
}

// Sum adds up several results of [Tally.Counts]. It keeps the rules that were never checked.
func Sum(all ...map[string]int) map[string]int {
	sum := map[string]int{}
	for _, counts := range all {
		for rule, n := range counts {
			sum[rule] += n
		}
	}
	return sum
}
