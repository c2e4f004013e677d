package agents

import (
	"context"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// isUnreceived reports whether an SDK is returning a lease of a lost response. The Go SDK adds a prefix to the error.
func isUnreceived(s *api.Settlement) bool {
	return s.NotDone && strings.HasSuffix(s.Error, "the lease was not received")
}

// checkUnreceived refuses such a release of a declared action, which no lease response delivers. SDKs of earlier
// releases return all running tasks of their agent, so a tool call in progress would count as not done and run again.
func checkUnreceived(ctx context.Context, service *tasks.Tasks, s *api.Settlement) error {
	t, err := service.Task(ctx, s.TaskID, 0)
	if err != nil || !t.SelfLeased {
		return err
	}
	return problem.ConflictingOutcome("a declared action cannot be returned as not received; only its performer knows the outcome")
}
