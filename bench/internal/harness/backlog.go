package harness

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"time"
)

// The backlog workload.
const (
	BacklogTasks        = 1_000_000
	BacklogPayloadBytes = 1 << 10
	BacklogInFlight     = 1024
	BacklogSettle       = 20 * time.Second
)

// BacklogServer is a running server that can hold a backlog.
type BacklogServer interface {
	PID() int
	Fill(context.Context) error
	Stop(context.Context) error
	StartAndTake(context.Context) error // returns once a consumer has the first task
}

// BacklogCost is the result of [MeasureBacklog].
type BacklogCost struct {
	FillSeconds    float64 `json:"fill_seconds"`
	AddedMiB       float64 `json:"added_mib"` // anonymous memory
	PeakMiB        float64 `json:"peak_mib"`  // resident memory, including the executable
	RestartSeconds float64 `json:"restart_seconds"`
	RestartPeakMiB float64 `json:"restart_peak_mib"`
}

// MeasureBacklog fills a server, lets it settle and restarts it.
func MeasureBacklog(ctx context.Context, s BacklogServer, settle time.Duration) (c BacklogCost, err error) {
	empty, _, err := memoryMiB(s.PID())
	if err != nil {
		return c, err
	}
	began := time.Now()
	if err := s.Fill(ctx); err != nil {
		return c, err
	}
	c.FillSeconds = time.Since(began).Seconds()
	Sleep(ctx, settle)
	full, peak, err := memoryMiB(s.PID())
	if err := cmp.Or(err, s.Stop(ctx)); err != nil {
		return c, err
	}
	c.AddedMiB, c.PeakMiB = full-empty, peak
	began = time.Now()
	if err := s.StartAndTake(ctx); err != nil {
		return c, err
	}
	c.RestartSeconds = time.Since(began).Seconds()
	Sleep(ctx, settle/4) // other shards may still be loading
	_, c.RestartPeakMiB, err = memoryMiB(s.PID())
	return c, err
}

func memoryMiB(pid int) (anonymous, peak float64, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(status)) { // most lines match neither
		_, _ = fmt.Sscanf(line, "RssAnon: %f", &anonymous)
		_, _ = fmt.Sscanf(line, "VmHWM: %f", &peak)
	}
	return anonymous / 1024, peak / 1024, err
}

// RandomJSON returns a JSON string of size bytes, at least 2, that does not compress.
func RandomJSON(size int) []byte {
	random := make([]byte, size)
	rand.Read(random)
	text := base64.StdEncoding.AppendEncode(nil, random)[:size]
	text[0], text[size-1] = '"', '"'
	return text
}
