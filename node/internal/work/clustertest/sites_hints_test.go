//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestUploadThatLacksADedicatedWorkerSaysSo(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		worker := nodetest.Manifest("clerk", 0, "other:*") // replaces the dedicated worker's capabilities
		worker.FleetID = "hq"
		worker.Dedicated = true
		l.check(nodetest.Err(l.hub.Admin.Register(t.Context(), worker)))
		worker = nodetest.Manifest("shared", 0, "store:*")
		worker.FleetID = "hq"
		l.check(nodetest.Err(l.hub.Admin.Register(t.Context(), worker)))
		l.site.Submit(w.spec(w.plain, "upload"))
		copied := w.awaitCopy("upload")
		l.hub.Advance(2 * time.Minute)
		why, err := l.hub.Admin.Why(t.Context(), copied.TaskID)
		l.check(err)
		doctor, err := l.hub.Admin.Doctor(t.Context())
		l.check(err)
		for command, output := range map[string]any{"task why": why, "doctor": doctor} {
			if text := fmt.Sprint(output); !strings.Contains(text, `"dedicated": true`) {
				t.Errorf("%s returns %s; want a hint that names dedicated", command, text)
			}
		}
	})
}
