package journal

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// recorded returns an object's value as a shard with the given ledger format records it.
func recorded(format uint8, value string) string {
	j := New(0, func([]byte) {})
	j.Restore(Formats{Records: wire.RecordVersion2, Rules: format}, j.Head)
	r := shard.Record{Verb: "put", Object: "gate/g", Old: value, New: value}
	j.Write(&r)
	if r.Old != r.New {
		return "different old and new values"
	}
	return r.New
}

func TestRecordedValueIsJSONWithoutSecrets(t *testing.T) {
	const unchanged = ""
	for value, want := range map[string]string{
		`{"password":"hunter2","after":1}`:                        `{"password":"[redacted]","after":1}`,
		`{"a": {"api_key" : 1234}, "b": [2]}`:                     `{"a": {"api_key" : "[redacted]"}, "b": [2]}`,
		`{"token":["abc","def"],"after":"x"}`:                     `{"token":["[redacted]","[redacted]"],"after":"x"}`,
		`{"reason":"use token=abc","after":"x"}`:                  `{"reason":"use token=[redacted]","after":"x"}`,
		`{"reason":"{\"secret\":\"abc\"}"}`:                       `{"reason":"{\"secret\":[redacted]}"}`,
		`{"url":"https://ann:abc@example.com/"}`:                  `{"url":"https://ann:[redacted]example.com/"}`,
		`{"ghp_0123456789abcdefghij":true}`:                       `{"[redacted]":true}`,
		`{"capability":"deploy:token=abcdef"}`:                    `{"capability":"deploy:token=[redacted]"}`,
		`{"k":["-----BEGIN PRIVATE KEY-----","MIIB"],"a":true}`:   `{"k":["[redacted]","[redacted]"],"a":true}`,
		`{"reason":"the token:","after":"x"}`:                     unchanged,
		`{"properties":{"token":{"type":"string"}}}`:              unchanged,
		`{"needs_secret":true,"token":null}`:                      unchanged,
		`{"auto_approve":["secret:*","token:issue"]}`:             unchanged,
		`{"capability":"password:reset","text":"\u003c\ud83d\n"}`: unchanged,
		`{"ghp_0123456789abcdefghij":"name"}`:                     `{"[redacted]":"name"}`,
		`{}`:                                                      unchanged,
	} {
		if want == unchanged {
			want = value
		}
		if got := recorded(shard.Format9, value); got != want || !json.Valid([]byte(got)) {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
		if got, want := recorded(shard.Format8, value), shard.Redact(value); got != want {
			t.Errorf("%s in format 8: got %s, want %s", value, got, want)
		}
	}
}

func TestLargeRecordedValueKeepsItsSmallMembers(t *testing.T) {
	withSchema := func(filler string, size int) string {
		const before, after = `{"name":"g","schema":"`, `","fleet_id":"prod"}`
		return before + strings.Repeat(filler, size-len(before+after)) + after
	}
	if fits := withSchema("x", wire.MaxValueBytes); recorded(shard.Format9, fits) != fits {
		t.Error("a value of the maximum size has changed")
	}
	got := recorded(shard.Format9, withSchema("x", wire.MaxValueBytes+1))
	var members map[string]string
	if err := json.Unmarshal([]byte(got), &members); err != nil || members["fleet_id"] != "prod" || !strings.Contains(members["schema"], "digest") {
		t.Errorf("got %.100s and %v, want JSON with the fleet and a digest of the schema", got, err)
	}
	if other := recorded(shard.Format9, withSchema("y", wire.MaxValueBytes+1)); other == got {
		t.Errorf("two schemas are both recorded as %.100s", got)
	}
}

func FuzzRecordedValue(f *testing.F) {
	for _, seed := range []string{``, `{`, `{"a`, `{"a":}`, `{]]"a":1}`, `[1]`, `token=abcdef`, `{"token":[{"a":1},2]}`, `{"a":"\"","secret":-1e3}`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got := recorded(shard.Format9, value)
		isSmallObject := json.Valid([]byte(value)) && value[0] == '{' && len(value) < wire.MaxValueBytes/8
		if len(got) > wire.MaxValueBytes || isSmallObject && !json.Valid([]byte(got)) {
			t.Errorf("%q is recorded as %q", value, got)
		}
	})
}
