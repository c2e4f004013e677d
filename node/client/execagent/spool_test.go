package execagent

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/client"
)

func testSpool(t *testing.T, root string, tasks ...string) *spool {
	s, err := openSpool(root, "a", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range tasks {
		if err := s.Save(client.SavedSettlement{Settlement: api.Settlement{TaskID: id, Epoch: 3, Verdict: "complete", Result: []byte(`7`)}}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestSpoolIsSentFirstAndHoldsOnlyUnacknowledgedOutcomes(t *testing.T) {
	root, c := t.TempDir(), newCluster(t)
	s := testSpool(t, root, "earlier", "torn")
	if err := os.Truncate(s.path("torn", 3), 30); err != nil {
		t.Fatal(err)
	}
	c.mu.settle = func(_ int, sent api.Settlement) *pb.Problem {
		if saved := s.Load(); len(saved) != 1 || saved[0].TaskID != sent.TaskID {
			t.Errorf("while %s is sent, the spool has %+v", sent.TaskID, saved)
		}
		return nil
	}
	l := c.give()
	c.run(`echo 7`, func(cfg *Config) { cfg.StateDir = root })
	for _, want := range []string{"earlier", l.TaskID} {
		if got := next(t, c.settled, "verdict"); got.TaskID != want || string(got.Result) != "7" {
			t.Errorf("got %+v, want the result of %s", got, want)
		}
	}
}

func TestSpoolKeepsUndeliverableOutcomesForAMonth(t *testing.T) {
	s := testSpool(t, t.TempDir(), "foreign", "old", "stale")
	if err := os.Chtimes(s.path("old", 3), time.Time{}, time.Now().Add(-undeliverableAge-time.Hour)); err != nil {
		t.Fatal(err)
	}
	for id, status := range map[string]int{"foreign": 404, "old": 404, "stale": 409} {
		s.Done(api.Held{TaskID: id, Epoch: 3}, &api.Error{Status: status})
	}
	if left := s.Load(); len(left) != 1 || left[0].TaskID != "foreign" {
		t.Errorf("the spool has %+v", left)
	}
}

func TestSpoolNeedsADirectory(t *testing.T) {
	if _, err := New(Config{Command: []string{"true"}, StateDir: filepath.Join(os.DevNull, "x")}); !errors.Is(err, ErrStateDir) {
		t.Errorf("got %v", err)
	}
}

func FuzzSpoolFile(f *testing.F) {
	f.Add([]byte(`{"a": "<b>"}`), uint(100))
	f.Fuzz(func(t *testing.T, result []byte, bit uint) {
		b, _ := encodeSaved(client.SavedSettlement{Settlement: api.Settlement{Result: result}})
		if got, err := decodeSaved(b); err != nil || utf8.Valid(result) && !bytes.Equal(got.Result, result) {
			t.Errorf("%q became %q: %v", result, got.Result, err)
		}
		b[bit/8%uint(len(b))] ^= 1 << (bit % 8)
		if _, err := decodeSaved(b); err == nil {
			t.Errorf("a flip of bit %d is not detected", bit)
		}
	})
}
