package identity

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"testing"
)

// The signed form matches Python's json.dumps(…, sort_keys=True), with and without
// separators=(",", ":"). Numbers are kept verbatim.
func TestCanonical(t *testing.T) {
	const raw = `{"b": [1, 2.50, true, null, {}], "agent_id":"w1", "a": {"ä\"\\\n\u007f😀": "z\u0001/"}}`
	for spaced, want := range map[bool]string{
		true:  `{"a": {"\u00e4\"\\\n\u007f\ud83d\ude00": "z\u0001/"}, "agent_id": "w1", "b": [1, 2.50, true, null, {}]}`,
		false: `{"a":{"\u00e4\"\\\n\u007f\ud83d\ude00":"z\u0001/"},"agent_id":"w1","b":[1,2.50,true,null,{}]}`,
	} {
		if got, err := canonical(json.RawMessage(raw), spaced); err != nil || string(got) != want {
			t.Errorf("%v: %s, %v\nwant %s", spaced, got, err, want)
		}
	}
}

func TestSignatures(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	key, ok := publicKey("ed25519:" + hex.EncodeToString(public))
	if !ok {
		t.Fatal("a key with its algorithm is not read")
	}
	m := json.RawMessage(`{"payload":{"n":1},"agent_id":"w"}`)
	sign := func(text string) []byte { return ed25519.Sign(private, []byte(text)) }
	spaced := sign(`{"agent_id": "w", "payload": {"n": 1}}`)
	for what, x := range map[string]struct {
		sig  string
		want bool
	}{
		"spaced":                  {"ed25519:" + hex.EncodeToString(spaced), true},
		"bare":                    {hex.EncodeToString(spaced), true},
		"in base64":               {base64.StdEncoding.EncodeToString(spaced), true},
		"without spaces":          {hex.EncodeToString(sign(`{"agent_id":"w","payload":{"n":1}}`)), true},
		"without the payload":     {hex.EncodeToString(sign(`{"agent_id":"w","payload":{}}`)), false},
		"cut":                     {hex.EncodeToString(spaced[:40]), false},
		"none":                    {"", false},
		"of another message":      {hex.EncodeToString(sign(`{"agent_id":"w","payload":{"n":2}}`)), false},
		"hexadecimal, but longer": {hex.EncodeToString(append(spaced, 1)), false},
	} {
		if got := signedBy(m, x.sig, key); got != x.want {
			t.Errorf("%s: %v", what, got)
		}
	}
	if signedBy(m, hex.EncodeToString(spaced), [32]byte{}) {
		t.Error("no key signs")
	}
}

func FuzzCanonical(f *testing.F) {
	f.Add([]byte(`{"a":[1,"x"]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		once, err := canonical(b, false)
		if err != nil {
			return
		}
		if again, err := canonical(once, false); err != nil || string(again) != string(once) {
			t.Errorf("%q, then %q, %v", once, again, err)
		}
	})
}
