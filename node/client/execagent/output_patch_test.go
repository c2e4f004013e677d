package execagent

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// roundTrip returns an output's patch, and what task output restores from a node's encoding of its result.
func roundTrip(t *testing.T, output string) (patch, restored string, ok bool) {
	t.Helper()
	sent := result(bytes.TrimSpace([]byte(output)))
	patch = outputPatch(sent, []byte(output))
	var served []byte
	if len(sent) > 0 && text.JSON(sent) == nil {
		var err error
		if served, err = json.MarshalIndent(json.RawMessage(text.Within(sent)), "", "\t"); err != nil {
			t.Fatal(err)
		}
	}
	if limit := api.MaxOutputPatchBytes(len(sent)); len(patch) > limit {
		t.Errorf("%.40q: the patch has %d bytes, want at most %d", output, len(patch), limit)
	}
	restored, ok = RestoreOutput(served, patch)
	return patch, restored, ok
}

func TestCommonOutputNeedsNoPatch(t *testing.T) {
	for _, output := range []string{"", "done\n", "two\n lines\n", "a < b\n", "12.50\n", "null\n", `{"a":["<b>&","\\u003c"]}` + "\n"} {
		if patch, restored, _ := roundTrip(t, output); patch != "" || restored != output {
			t.Errorf("%q: got patch %q and output %q, want no patch", output, patch, restored)
		}
	}
}

func TestPatchOfLargeOutputIsOnlyTheDifference(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var rows []map[string]any
	for range 2000 {
		rows = append(rows, map[string]any{"id": random.Int() >> random.IntN(60), "html": "<" + strings.Repeat("a ", random.IntN(20))})
	}
	indented, _ := json.MarshalIndent(rows, "", "    ")
	compact, _ := json.Marshal(rows)
	quoted, _ := json.Marshal(string(indented))
	for name, output := range map[string]string{
		"indented JSON":    string(indented),
		"unescaped JSON":   htmlUnescaper.Replace(string(indented)),
		"mixed escapes":    `{"a":"<\u2028>\u003c&\\u003e","rows":` + string(compact) + "}",
		"spaced JSON":      strings.NewReplacer(",", ", ", ":", ": ").Replace(string(compact)),
		"a JSON string":    string(quoted),
		"padded text":      " x" + string(compact) + "\r\n\n",
		"Latin-1 text":     "Gr\xf6\xdfe" + string(compact),
		"names before NUL": ".\x00" + strings.Repeat("./ab\x00", 9000),
	} {
		if patch, restored, ok := roundTrip(t, output); !ok || restored != output || len(patch) > len(output)/10 {
			t.Errorf("%s: restored is %t with a patch of %d bytes, want true and at most %d", name, restored == output, len(patch), len(output)/10)
		}
	}
}

func TestRandomBytesAreRestored(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	const alphabet = "\x00\t\n\r a1<\"\\[]\xff\xfe"
	for n := range 500 {
		output := make([]byte, random.IntN(1<<(n%10)))
		for i := range output {
			output[i] = byte(random.Uint32())
			if n%3 > 0 {
				output[i] = alphabet[random.IntN(len(alphabet))]
			}
		}
		if _, restored, ok := roundTrip(t, string(output)); !ok || restored != string(output) {
			t.Fatalf("got %q, %t; want %q", restored, ok, output)
		}
	}
}

func TestOutputThatCannotBeRestoredIsReported(t *testing.T) {
	if restored, ok := RestoreOutput([]byte(`"b"`), outputPatch([]byte(`"a"`), []byte(" a"))); ok || restored != "b\n" {
		t.Errorf("a replaced result: got %q, %t; want the result and false", restored, ok)
	}
	noise := make([]byte, api.MaxOutputPatchBytes(0))
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	patch := outputPatch(nil, noise)
	if _, ok := RestoreOutput(nil, patch); ok || len(patch) > api.MaxOutputPatchBytes(0) {
		t.Errorf("above the limit: got %t with a patch of %d bytes, want false and a patch that fits", ok, len(patch))
	}
}

// Patches are stored, so every later release must read these.
func TestStoredPatchesAreRead(t *testing.T) {
	for _, c := range []struct{ result, patch, want string }{
		{`"a"`, "AO7oZ5MAASA", " a"},
		{`{"a":"<"}`, "AerPJ7kFASAJAQo", "{\"a\": \"\\u003c\"}\n"},
	} {
		if got, ok := RestoreOutput([]byte(c.result), c.patch); !ok || got != c.want {
			t.Errorf("patch %s: got %q, %t; want %q", c.patch, got, ok, c.want)
		}
	}
}

func FuzzOutputPatch(f *testing.F) {
	for _, output := range []string{`{"a": "<\u003c\\u003c\\<"}`, "[\"\u2028\"]", `"<"`, "1e3", `["\ud800"] `, "[\"\xf6\"]", "\xff\xfea\x00", "AAAAAAAFAQ"} {
		f.Add(output)
	}
	f.Fuzz(func(t *testing.T, output string) {
		RestoreOutput([]byte(`"abc"`), output) // any patch is safe to read
		_, restored, ok := roundTrip(t, output)
		if ok && restored != output || !ok && len(output) < 1000 {
			t.Errorf("got %q, %t; want %q", restored, ok, output)
		}
	})
}
