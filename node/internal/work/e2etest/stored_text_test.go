//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

const latin = "Gr\xf6\xdfe"

// oldSubmit stores a task without text validation, as older releases did.
func oldSubmit(c *realtime.Cluster, n *realtime.Services, s api.TaskSpec, input string) string {
	c.T.Helper()
	spec, e := n.ParseSpec(&s, n.LedgerMillis())
	if e != nil {
		c.T.Fatal(e)
	}
	spec.SubmittedBy, spec.Input = "test", []byte(input)
	shard := uint32(1)
	if s.IdempotencyKey != "" {
		shard = n.HomeShard(spec.Fleet, spec.Key)
	}
	id := ledger.NewTaskID(shard, n.LedgerMillis(), n.Random())
	a := n.Do(c.T.Context(), shard, []ledger.Command{&ledger.Submit{ID: id, RequestHash: ledger.DeclareHash(spec, &ledger.Terms{}), Spec: *spec}})[0]
	if a.Err != nil || a.Outcome.Code != ledger.OK {
		c.T.Fatal(a)
	}
	return id.String()
}

// Stored tasks with invalid text can be listed, leased, found by key and canceled.
func TestStoredInvalidText(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, nil)
	n, ctx := c.Nodes[0], t.Context()
	m := realtime.CoreOf(n)
	spaced := api.TaskSpec{Action: "vet", Target: "go ", IdempotencyKey: "k1\n", SessionID: "s1 "}
	first := oldSubmit(c, m, spaced, "")
	oldSubmit(c, m, api.TaskSpec{Action: "vet", Target: latin + "\x1b[2K"}, `"`+latin+`"`)
	id := oldSubmit(c, m, api.TaskSpec{Action: "vet", Target: "x"}, strings.Repeat("[", 9_998)+strings.Repeat("]", 9_998))

	v, err := n.Submit(ctx, []api.TaskSpec{spaced}, "test")
	if err != nil || v[0].Error != nil || v[0].TaskID != first || !v[0].Replayed {
		t.Errorf("resubmission with the stored key: %v, %+v", err, v)
	}
	spaced.IdempotencyKey = "k2\n"
	if v, err = n.Submit(ctx, []api.TaskSpec{spaced}, "test"); err != nil || v[0].Error == nil {
		t.Errorf("new task with the same invalid text: %v, %+v", err, v)
	}
	r, err := http.Get("http://" + n.APIAddr() + "/v1/tasks")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var page api.TaskPage
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &page); err != nil || !utf8.Valid(b) || len(page.Tasks) != 3 {
		t.Errorf("%d tasks, %v", len(page.Tasks), err)
	}
	metrics, err := http.Get("http://" + n.APIAddr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer metrics.Body.Close()
	if b, err := io.ReadAll(metrics.Body); metrics.StatusCode != 200 || err != nil || !utf8.Valid(b) || strings.ContainsAny(string(b), "\x1b\x00") {
		t.Errorf("metrics: %s, %v", metrics.Status, err)
	}
	c.Register(n, "a1", "vet:*")
	wait, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	var got []string
	w := c.OpenWork(n, "a1", "", "vet:*")
	defer w.Close()
	for len(got) < 3 && wait.Err() == nil {
		list, err := w.Take(wait, 3)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range list {
			got = append(got, l.TaskID)
		}
	}
	if !slices.Contains(got, id) {
		t.Errorf("leased: %v", got)
	}
	if x, err := n.Cancel(ctx, first, "ann", "wrong name"); err != nil || x.State != "cancelled" {
		t.Errorf("%+v, %v", x, err)
	}
}
