package client

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// broken is the end of a task whose call did not return.
func (w *worker) broken(t *Task, panicked any) api.Settlement {
	s := api.Settlement{Verdict: api.VerdictUnknown, Error: "the handler ended its goroutine"}
	if panicked != nil {
		s.Error = fmt.Sprintf("panic: %v%s", panicked, panicAt())
		w.cfg.Logger.Error("the handler panicked", "layer", "L1", "task", t.TaskID, "error", s.Error, "stack", string(debug.Stack()))
	}
	return s
}

// panicAt is where a panic that is being recovered from began.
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

// count tells when attempts fail one after the other. Call with the lock held.
func (w *worker) count(s *api.Settlement) {
	switch {
	case s.Verdict == "complete":
		w.mu.failed = 0
	case s.Verdict != api.VerdictRelease && !s.NoRetry:
		if w.mu.failed++; w.mu.failed == api.RestAfter {
			w.cfg.Logger.Warn("attempts keep failing: this agent backs off from work that other agents do better, until an attempt succeeds",
				"layer", "L1", "agent", w.cfg.Manifest.AgentID, "attempts", w.mu.failed, "error", s.Error)
		}
	}
}
