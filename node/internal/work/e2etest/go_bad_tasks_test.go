//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// No task can terminate the Go worker or its process.
func TestWorkerSurvivesBadTasks(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, func(cfg *node.Config) { realtime.Single(cfg); cfg.AutoApprove = []string{"odd:*"} })
	released := make(chan struct{})
	realtime.StartWorker(t, realtime.ClientOf(t, c.Nodes...), client.WorkConfig{Manifest: realtime.Manifest("odd", 0, "odd:task"), Handler: func(_ context.Context, task *client.Task) (any, error) {
		var kind string
		if err := json.Unmarshal(task.Input, &kind); err != nil {
			return nil, err
		}
		switch kind {
		case "nan":
			return math.NaN(), nil
		case "a function":
			return t.Error, nil
		case "large":
			return strings.Repeat("x", 2<<20), nil
		case "vast":
			return strings.Repeat("x", 9<<20), nil
		case "panics":
			panic("no such thing")
		case "nil":
			var missing *api.Task
			return missing.TaskID, nil
		case "leaves":
			runtime.Goexit()
		case "held":
			<-released
		}
		return "done", nil
	}})
	checkBadTasks(c, c.Nodes[0], []badTask{
		{`"nan"`, "", "failed", "unsupported value: NaN", ""},
		{`"a function"`, "", "failed", "unsupported type", ""},
		{`"large"`, "", "failed", "the result was refused", ""},
		{`"vast"`, "", "failed", "no node accepts more", ""},
		{`"nan"`, "exactly_once", "completed", "", `{"result_not_encodable":true}`},
		{`"panics"`, "", "failed", "panic: no such thing, at ", ""},
		{`"nil"`, "", "failed", "nil pointer dereference, at ", ""},
		{`"leaves"`, "", "failed", "the handler ended its goroutine", ""},
	}, func() { close(released) })
}
