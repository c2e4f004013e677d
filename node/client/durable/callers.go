package durable

import (
	"bytes"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// callers knows the step that each goroutine works for. [Attempt.Checkpoint] takes no context, and concurrent steps may
// share the attempt that their handler has got from [Current].
type callers struct {
	enabled atomic.Bool // set by Current, so that other handlers pay nothing

	mu         sync.Mutex
	goroutines map[*scope][]string
}

// goroutineName returns a text such as "goroutine 7 ".
func goroutineName() string {
	var header [32]byte
	name, _, _ := bytes.Cut(header[:runtime.Stack(header[:], false)], []byte("["))
	return string(name)
}

// enter notes that the calling goroutine works for s, until leave.
func (c *callers) enter(s *scope) {
	if !c.enabled.Load() {
		return
	}
	name := goroutineName()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.goroutines == nil {
		c.goroutines = map[*scope][]string{}
	}
	if !s.triesOver.Load() && !slices.Contains(c.goroutines[s], name) {
		c.goroutines[s] = append(c.goroutines[s], name)
	}
}

func (c *callers) leave(s *scope) {
	s.triesOver.Store(true)
	if c.enabled.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.goroutines, s)
	}
}

// step returns the full name of the calling goroutine's innermost step, or "".
func (c *callers) step() (innermost string) {
	name := goroutineName()
	c.mu.Lock()
	defer c.mu.Unlock()
	for s, names := range c.goroutines {
		if len(s.name) > len(innermost) && slices.Contains(names, name) {
			innermost = s.name
		}
	}
	return innermost
}
