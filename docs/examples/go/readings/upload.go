package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"

	"github.com/quorate/quorate/node/api"
)

// A submitter is a *node.Node. A client would wait silently while the node is full, whereas the node returns its rejection.
type submitter interface {
	Submit(ctx context.Context, specs []api.TaskSpec, by string) ([]api.SubmitVerdict, error)
}

// upload turns each batch of the spool into a task, and deletes its file once the task is on disk.
//
// After a power cut between those steps, the batch is submitted again with the same key and input, and the node returns
// the first task. upload stops at the first error, so only the newest task can still have a file. nodeConfig keeps the
// key of that task.
func upload(ctx context.Context, s *spool, site submitter, log *slog.Logger) error {
	for _, name := range s.finishBatch() {
		readings, damaged, err := s.read(name)
		if err != nil {
			return err
		}
		if damaged > 0 {
			log.Warn("skipped torn or damaged lines", "layer", "L1", "batch", name, "lines", damaged)
		}
		if len(readings) > 0 {
			if err := submit(ctx, site, name, readings); err != nil {
				return fmt.Errorf("submit batch %s: %w", name, err)
			}
		}
		if err := s.remove(name); err != nil {
			return err
		}
	}
	return nil
}

func submit(ctx context.Context, site submitter, key string, readings [][]byte) error {
	input := fmt.Appendf(nil, "[%s]", bytes.Join(readings, []byte(",")))
	spec := api.TaskSpec{Action: "store", Target: "readings", IdempotencyKey: key, Input: input}
	verdicts, err := site.Submit(ctx, []api.TaskSpec{spec}, "readings")
	if err != nil {
		return err
	}
	rejection := verdicts[0].Error
	if rejection == nil {
		return nil
	}
	if rejection.Code == "idempotency_key_reused" {
		return nil // a failing disk has changed the file since its submission, and the node has the original
	}
	return rejection
}
