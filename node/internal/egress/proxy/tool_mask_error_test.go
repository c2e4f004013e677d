package proxy

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/internal/egress/mcpwire"
)

func maskedValuesOf(t testing.TB, arguments string) (values maskedValues) {
	t.Helper()
	if _, err := maskArguments(json.RawMessage(arguments), []string{"secret"}, values.add); err != nil {
		t.Fatal(err)
	}
	return values
}

func TestMaskedValuesAreFoundInEachForm(t *testing.T) {
	mask := maskedValuesOf(t, `{"user":"ann","secret":["a\"é b","abcd","abcdef",{"pin":123},"",true]}`).masker()
	for text, want := range map[string]string{
		`ann: a"é b`:           "ann: (masked)",
		`{"p":"a\"\u00e9 b"}`:  `{"p":"(masked)"}`,
		"?p=a%22%C3%A9+b":      "?p=(masked)",
		"xabcdefx abcd":        "x(masked)x (masked)",
		"123, not 1234 or 123": "(masked), not 1234 or (masked)",
		"true \xff":            "true \xff",
	} {
		if got := mask(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestMaskingKeepsAnErrorsOwnWords(t *testing.T) {
	mask := maskedValuesOf(t, `{"a":{"secret":{"type":"card","cvc":"737","month":2}},"b":{"secret":42}}`).masker()
	const text = "card_declined: cvc 737, age 42, 2 attempts left"
	if got, want := mask(text), "card_declined: cvc (masked), age (masked), 2 attempts left"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMaskingKeepsTheProtocolsMembers(t *testing.T) {
	mask := maskedValuesOf(t, `{"secret":["text",32602]}`).masker()
	for message, want := range map[string]string{
		`{"id":32602,"error":{"code":32602,"data":[32602,1]}}`:                  `{"error":{"code":32602,"data":["(masked)",1]},"id":32602}`,
		`{"result":{"content":[{"text":"text","type":"text"}],"isError":true}}`: `{"result":{"content":[{"text":"(masked)","type":"text"}],"isError":true}}`,
		`{"result": {"structuredContent": "text"}}`:                             `{"result": {"structuredContent": "text"}}`,
	} {
		if got, _ := mcpwire.EditError([]byte(message), mask); string(got) != want {
			t.Errorf("%s: got %s, want %s", message, got, want)
		}
	}
}

func FuzzMaskedErrorStaysJSON(f *testing.F) {
	f.Add(`{"error":{"message":"a\"b","data":{"n":[12]}}}`, `a"b`)
	f.Add(`{"result":{"isError":true,"content":[{"resource":{"text":"12"}},null]}}`, "12")
	f.Fuzz(func(t *testing.T, message, secret string) {
		var values maskedValues
		values.add(secret)
		if got, changed := mcpwire.EditError([]byte(message), values.masker()); changed && !json.Valid(got) || !changed && string(got) != message {
			t.Errorf("%q without %q: got %q, want JSON or no change", message, secret, got)
		}
	})
}

func TestErrorTextInJSONStaysJSON(t *testing.T) {
	mask := maskedValuesOf(t, `{"secret":[1234,"true","a\"é b"]}`).masker()
	for text, want := range map[string]string{
		`{"code": "wrong_pin", "got": 1234}`: `{"code": "wrong_pin", "got": "(masked)"}`,
		`[-1234.5, true, "true", 7]`:         `["-(masked).5", true, "(masked)", 7]`,
		`{"1234": "a\"\u00e9 b", "n": 1234}`: `{"(masked)": "(masked)", "n": "(masked)"}`,
		`{"cut": 1234`:                       `{"cut": (masked)`,
		`1234`:                               `(masked)`,
	} {
		if got := mask(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
