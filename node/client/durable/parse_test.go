package durable

import (
	"context"
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

func FuzzParseRate(f *testing.F) {
	for _, seed := range []string{"10/m", "5/1.5s", "0/s", "1/0s", "999999999/999999999d", "10", "/"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		starts, period, err := parseRate(text)
		if err == nil && text != "" && (starts < 1 || period <= 0 || math.IsInf(period, 0)) {
			t.Fatalf("%q means %d starts in %g s", text, starts, period)
		}
	})
}

// However the bytes are split into writes, the text is the same, and every piece is UTF-8.
func FuzzTokens(f *testing.F) {
	f.Add([]byte("Größe 😀"), uint8(0))
	f.Add([]byte("\xff\xe2\x82 \xf0\x9f"), uint8(1))
	f.Fuzz(func(t *testing.T, text []byte, size uint8) {
		w, sent := &tokens{written: make(chan struct{}, 1)}, ""
		for rest := text[:min(len(text), 1<<10)]; len(rest) > 0; {
			n, _ := w.Write(rest[:min(int(size)+1, len(rest))])
			piece, _ := w.from(int64(len(sent)))
			if rest, sent = rest[n:], sent+piece; !utf8.ValidString(piece) {
				t.Fatalf("the piece %q is not UTF-8", piece)
			}
		}
		want := string([]rune(string(text[:min(len(text), 1<<10)])))
		if got, err := w.close(); got != want || err != nil || !strings.HasPrefix(got, sent) {
			t.Fatalf("got %q and %v after sending %q, want %q", got, err, sent, want)
		}
	})
}

func TestLimitFields(t *testing.T) {
	for _, c := range []struct {
		limit Limit
		want  api.Limit
		err   string
	}{
		{Limit{Key: "k", Each: 2, Rate: "10/m", TotalRate: "50/60s"}, api.Limit{RunningEach: 2, StartsEach: 10, Starts: 50, PerSeconds: 60}, ""},
		{Limit{Running: 3, Rate: "5/500ms"}, api.Limit{Running: 3, Starts: 5, PerSeconds: 0.5}, ""},
		{Limit{Key: "k"}, api.Limit{}, "empty"},
		{Limit{Each: 1}, api.Limit{}, "no key"},
		{Limit{Running: -1}, api.Limit{}, "negative"},
		{Limit{Rate: "1/s", TotalRate: "2/s"}, api.Limit{}, "mean the same"},
		{Limit{Key: "k", Rate: "1/s", TotalRate: "2/m"}, api.Limit{}, "same period"},
	} {
		s := settings{use: forHandler}
		err := c.limit.apply(&s)
		if c.want.Name = ":"; c.err == "" && (err != nil || s.limit.fields != c.want) || c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%+v: got %+v and %v", c.limit, s.limit, err)
		}
	}
}

func TestLimitKey(t *testing.T) {
	l := declaredLimit{Limit: Limit{Key: "k"}}
	for input, want := range map[string]string{`{"k":"acme"}`: "acme", `{"k":17}`: "17", `{"k":""}`: "", `{"k":null}`: "", `{"k":[]}`: "", `{"K":"a"}`: "", `"k"`: ""} {
		if use, err := l.of(nil, json.RawMessage(input)); (err != nil) != (want == "") || err == nil && use.Key != want {
			t.Errorf("%s: got %+v and %v, want the key %q", input, use, err, want)
		}
	}
}

func TestMisplacedOptions(t *testing.T) {
	for name, o := range map[string]Option{"timeout": Timeout(0), "key": Key("k"), "Lease": Lease(time.Second), "limit": Limit{Running: 1}, "Concurrency": Concurrency(2)} {
		_, err := Do(t.Context(), "a", func(context.Context) (int, error) { return 0, nil }, o)
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s in a step: %v", name, err)
		}
	}
	if err := Sleep(t.Context(), "a", 0); err == nil || !strings.Contains(err.Error(), "only in a handler") {
		t.Errorf("outside a handler: %v", err)
	}
}
