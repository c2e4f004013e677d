//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// deadLetter returns a task that has failed across the link, and its copy.
func (w way) deadLetter(key string) (original, copied string) {
	original = w.origin.Submit(w.spec(w.plain, key))
	l := w.work(w.plain)
	w.failForGood(l)
	w.origin.AwaitState(original, "failed")
	w.hub.Advance(time.Second) // the link closes the carrier
	return original, l.TaskID
}

func TestPurgeKeepsARetriedCopyUntilItsResultHasCrossed(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		original, copied := w.deadLetter("sale")
		w.check(w.stop())
		w.check(nodetest.Err(w.receiver.Admin.Retry(t.Context(), copied)))
		w.complete(w.work(w.plain), `"fixed"`)
		filter := api.TaskFilter{Action: w.plain}
		expectBulk(t, w.receiver.Admin, filter, api.BulkRequest{Verb: api.BulkPurge, DryRun: true}, "0 bad_state:1")
		expectBulk(t, w.receiver.Admin, filter, bulkOf(api.BulkPurge), "0 bad_state:1")

		w.start()
		w.expectResult(original, `"fixed"`)
		w.expectDone()
		expectBulk(t, w.receiver.Admin, filter, bulkOf(api.BulkPurge), "1")
	})
}

func TestKeyOfAPurgedOriginalIsFree(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		_, copied := w.deadLetter("sale")
		filter := api.TaskFilter{Action: w.plain}
		expectBulk(t, w.origin.Admin, filter, bulkOf(api.BulkPurge), "1")
		corrected := w.spec(w.plain, "sale")
		corrected.Input = json.RawMessage(`{"n":2}`)
		id := w.origin.Submit(corrected)
		l := w.work(w.plain)
		w.complete(l, string(l.Input))
		w.expectResult(id, `{"n":2}`)
		if earlier := w.receiver.Task(copied); earlier.State != "failed" || earlier.IdempotencyKey != "sale" {
			t.Errorf("the earlier copy is %s with the key %q, want failed with the key sale", earlier.State, earlier.IdempotencyKey)
		}
	})
}

func TestEffectReusesTheKeyOfAPurgedTask(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.deadLetter("sale")
		expectBulk(t, w.origin.Admin, api.TaskFilter{Action: w.plain}, bulkOf(api.BulkPurge), "1")
		id := w.origin.Submit(w.spec(w.effect, "sale"))
		w.complete(w.work(w.effect), `"paid"`)
		w.expectResult(id, `"paid"`)
	})
}
