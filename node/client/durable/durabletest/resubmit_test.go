package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client/durable"
)

func TestFailedSubmissionsAreRepeatedOncePerAttempt(t *testing.T) {
	const jobs = 20 // more than are checked at once
	app, ids := newApp(t), map[string]bool{}
	job := durable.Task(app, "job:x", func(context.Context, int) (int, error) { return 0, io.EOF }, durable.Retries(0))
	run := start(t, app, func(ctx context.Context) (any, error) {
		for _, s := range job.SubmitMany(ctx, make([]int, jobs)) {
			if s.Err != nil {
				return nil, s.Err
			}
			ids[s.Handle.ID] = true
		}
		return nil, errors.Join(io.EOF, durable.Sleep(ctx, fmt.Sprint("pause", min(durable.Current(ctx).Number, 2)), time.Hour))
	})
	stops(t, run, "failed", "EOF")
	equal(t, len(ids), jobs*run.Attempts())
}
