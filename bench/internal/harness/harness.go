package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Retry calls the function try every 20 ms until it succeeds. After timeout, or once ctx is done, Retry
// returns the last error.
func Retry(ctx context.Context, timeout time.Duration, try func() error) error {
	for deadline := time.Now().Add(timeout); ; {
		if err := try(); err == nil || time.Now().After(deadline) || !Sleep(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

// ForEach calls the function do for each i from 0 to n-1, running up to limit calls at a time. The first
// error cancels the other calls. ForEach returns that error, or the reason why ctx is done.
func ForEach(ctx context.Context, limit, n int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range limit {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := do(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// WriteLines writes each value as a line of JSON.
func WriteLines[T any](out io.Writer, values ...T) error {
	enc := json.NewEncoder(out)
	for _, v := range values {
		if err := enc.Encode(v); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
	}
	return nil
}

// ReadLines reads a file with one JSON value per line, and validates each value with the function check.
func ReadLines[T any](path string, check func(T) error) (values []T, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	for line := range bytes.Lines(bytes.TrimRight(b, " \t\r\n")) {
		var v T
		if err = json.Unmarshal(line, &v); err == nil {
			err = check(v)
		}
		if err != nil {
			return nil, fmt.Errorf("bench: %s: line %d: %w", path, len(values)+1, err)
		}
		values = append(values, v)
	}
	return values, nil
}
