package transfer

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// A pull can be repeated, the number of jobs is limited, and an abandoned job ends.
func TestJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &route.Router{Ctx: t.Context(), Cfg: &route.Settings{Logger: slog.New(slog.DiscardHandler)}}
		s := &server{r: r, jobs: map[uint64]*job{}, run: func(_ context.Context, _ []byte, w io.Writer) error {
			_, err := w.Write(bytes.Repeat([]byte("0123456789"), maxChunk)) // more than the buffer holds
			return err
		}}
		send := func(q pull) (string, error) {
			body, _ := json.Marshal(q)
			b, err := s.serve(t.Context(), body)
			return string(b), err
		}
		for id := range uint64(MaxJobs + 1) {
			if got, err := send(pull{Job: id, Input: []byte("1"), Max: 3}); (err == nil) != (id < MaxJobs) || err == nil && got != "\x00012" {
				t.Fatalf("job %d: %q, %v", id, got, err)
			}
		}
		for range 2 {
			if got, err := send(pull{Offset: 3, Max: 4}); err != nil || got != "\x003456" {
				t.Fatalf("%q, %v", got, err)
			}
		}
		time.Sleep(idleTimeout + time.Second) // virtual time: the callers are gone
		r.TasksWG.Wait()
		if _, err := send(pull{Offset: 7, Max: 4}); err == nil {
			t.Error("an abandoned job still serves")
		}
	})
}
