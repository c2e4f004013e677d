package main

import (
	"context"
	"net/http"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestBroadcastKeepsTheOutcomeOfAnEvictedTask(t *testing.T) {
	for tombstone, want := range map[string]string{"completed": "completed", "": "deleted"} {
		summary := broadcastSummary{Sites: []siteOutcome{{Site: "shop-1", TaskID: "t1"}}}
		err := summary.read(t.Context(), func(context.Context, string) (api.Task, error) {
			return api.Task{}, &api.Error{Status: http.StatusNotFound, State: tombstone}
		})
		if got := summary.Sites[0].State; err != nil || got != want {
			t.Errorf("with the tombstone state %q, the summary has %q, %v; want %q", tombstone, got, err, want)
		}
	}
}
