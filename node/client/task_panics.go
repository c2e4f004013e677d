package client

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// broken returns the settlement of a task whose handler panicked or called runtime.Goexit.
func (w *worker) broken(t *Task, panicked any) api.Settlement {
	s := api.Settlement{Verdict: api.VerdictUnknown, Error: "the handler ended its goroutine"}
	if panicked != nil {
		s.Error = fmt.Sprintf("panic: %v%s", panicked, panicAt())
		w.cfg.Logger.Error("the handler panicked", "layer", "L1", "task", t.TaskID, "error", s.Error, "stack", string(debug.Stack()))
	}
	return s
}

// panicAt returns the source location of the panic that is being recovered.
func panicAt() string {
	var at [64]uintptr
	frames := runtime.CallersFrames(at[:runtime.Callers(1, at[:])])
	for panicking := false; ; {
		f, more := frames.Next()
		system := strings.HasPrefix(f.Function, "runtime.")
		if panicking && !system {
			return fmt.Sprintf(", at %s:%d", f.File, f.Line)
		}
		if panicking = panicking || f.Function == "runtime.gopanic"; !more {
			return ""
		}
	}
}

// count tracks consecutive failed attempts and logs a warning at api.RestAfter. Call with the lock
// held.
func (w *worker) count(s *api.Settlement) {
	switch {
	case s.Verdict == "complete":
		w.mu.failed = 0
	case s.Verdict != api.VerdictRelease && !s.NoRetry:
		if w.mu.failed++; w.mu.failed == api.RestAfter {
			w.cfg.Logger.Warn("attempts keep failing: until one succeeds, this agent backs off from tasks that other agents complete more reliably",
				"layer", "L1", "agent", w.cfg.Manifest.AgentID, "attempts", w.mu.failed, "error", s.Error)
		}
	}
}
