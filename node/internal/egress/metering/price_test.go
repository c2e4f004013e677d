package metering

import (
	"math/big"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var testNow = time.Date(2026, 12, 20, 0, 0, 0, 0, time.UTC).UnixMilli()

func TestInvalidPrices(t *testing.T) {
	for _, s := range []string{"", "m", "m=", "m=1", "m=1/-2", "m=1/NaN", "m=1/2/3/4/5/6", "=1/2", "m=1e9/1", "m=1,5/2", "m=1/2 x=1/2", "m=1/2 above=1/2",
		"m=1/2 above:0=1/2", "m=1/2 above:5=1", "m=1/2 flex=1/2 flex=1/2", "m=1/2 from=tomorrow", "m=1/2 max_output=-1", "m=1/2 audio=1", "m=1/2 search"} {
		if _, err := ParsePrice(s); err == nil {
			t.Errorf("%q is accepted", s)
		}
	}
	for rule, want := range map[string]bool{"a b/c=1/2/3/4": true, "m=1/2/3/4/5": false, "m=1/2 flex=1/1": false} {
		if Basic(rule) != want {
			t.Errorf("Basic(%q) is not %v", rule, want)
		}
	}
}

func TestBuiltInTableIsValid(t *testing.T) {
	if !strings.Contains(builtInText, BuiltInDate) {
		t.Error("the table does not state BuiltInDate")
	}
	for line := range strings.Lines(builtInText) {
		if line[0] == '#' || line == "\n" {
			continue
		}
		if p, err := ParsePrice(line); err != nil || p.Rates[0].In == 0 {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestModelNamesResolve(t *testing.T) {
	p := NewPrices(Settings{Preset: "openai"})
	for model, want := range map[string]string{
		"gpt-5-2025-08-07": "gpt-5", "GPT-5": "gpt-5", "openai/gpt-5": "gpt-5", "gpt-5-mini-2025-08-07": "gpt-5-mini", "gpt-4-0613": "gpt-4",
		"gpt-4o-2024-05-13": "gpt-4o-2024-05-13", "gpt-4o-2024-11-20": "gpt-4o", "gpt-5-chat-latest": "gpt-5-chat",
		"claude-sonnet-4-5-20250929": "claude-sonnet-4-5", "claude-sonnet-4-5@20250929": "claude-sonnet-4-5", "claude-sonnet-4-20250514": "claude-sonnet-4",
		"claude-3-5-haiku-latest": "claude-3-5-haiku", "models/gemini-2.5-pro": "gemini-2.5-pro", "gemini-2.0-flash-001": "gemini-2.0-flash",
		"gpt-5-ultra": "*", "gpt-5.9": "*", "claude-sonnet-4-9": "*", "gpt": "*", "": "*", "ft:gpt-4o:acme::1": "*",
	} {
		if got := p.Resolve(model, testNow); got.Model != want {
			t.Errorf("%q resolves to %q, want %q", model, got.Model, want)
		}
	}
}

func TestPricePrecedence(t *testing.T) {
	table := "a=2/2\nb=2/2 max_output=7\ngpt-5=2/2\ngem=1/1\ngemini/gem=3/3\ngroq/llama=1/1\nother/llama=9/9\nx/mix=1/1\ny/mix=9/9\nx/only=8/8\nold-20230101=9/9\nold-20240101=4/4"
	p := NewPrices(Settings{Rules: []string{"b=1/1", "b-2025-01-01=5/5", "c*=6/6"}, Table: table, Preset: "google", Host: "api.groq.com"})
	for model, want := range map[string]string{
		"b-2024-01-01": "b=1/1", "b-2025-01-01": "b-2025-01-01=5/5", "b-mini": FallbackRule, "claude-opus-4": "c*=6/6", "a": "a=2/2", "gpt-5-2025-08-07": "gpt-5=2/2",
		"gpt-5-mini": "gpt-5-mini=0.25/2", "models/gem": "gemini/gem=3/3", "llama": "groq/llama=1/1", "mix": FallbackRule, "only": "x/only=8/8", "old-latest": "old-20240101=4/4",
	} {
		if got := p.Resolve(model, testNow); !strings.HasPrefix(got.Rule, want) {
			t.Errorf("%s: %s, want %s", model, got.Rule, want)
		}
	}
	if got := NewPrices(Settings{Rules: []string{"m=1/1", "*=2/2"}}).Resolve("m-20250101", testNow); got.Model != "m" {
		t.Errorf("a later wildcard wins over the undated name: %s", got.Rule)
	}
	if got := NewPrices(Settings{}).Resolve("gpt-5", testNow); got.Source != FromFallback {
		t.Errorf("without a preset: %s", got.Rule)
	}
}

func TestScheduledPrice(t *testing.T) {
	p := NewPrices(Settings{Table: "m=1/1\nm=2/2 from=2027-01-01"})
	newYear := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	if before, after := p.Resolve("m", newYear-1).Rates[0].In, p.Resolve("m", newYear).Rates[0].In; before != 1e9 || after != 2e9 {
		t.Errorf("%d before and %d after the change", before, after)
	}
}

// A cost equals the exact decimal result, rounded once.
func TestCostsAreExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var text [2]string
		var tokens [2]uint64
		want := new(big.Rat)
		for i := range text {
			price := big.NewRat(rapid.Int64Range(0, 1e14).Draw(t, "price"), 1e9)
			text[i], tokens[i] = price.FloatString(9), rapid.Uint64Range(0, maxTokens).Draw(t, "tokens")
			want.Add(want, price.Mul(price, big.NewRat(int64(tokens[i])*1000, 1)))
		}
		p, err := ParsePrice("m=" + text[0] + "/" + text[1])
		if err != nil {
			t.Fatal(err)
		}
		var sum amount
		p.addCost(&sum, &usage{in: tokens[0], out: tokens[1]}, "")
		rounded, _ := new(big.Int).SetString(want.FloatString(0), 10)
		if rounded.Cmp(big.NewInt(maxNano)) > 0 {
			rounded.SetInt64(maxNano)
		}
		if got := sum.nano(); got != max(rounded.Uint64(), uint64(want.Sign())) {
			t.Fatalf("%d, want %s", got, rounded)
		}
	})
}

func FuzzParsePrice(f *testing.F) {
	f.Add("m=3/15/0.3/3.75 above:200000=6/22.5 flex:5=1/1 audio=1/2 search=10 from=2027-01-01", "flex")
	f.Fuzz(func(t *testing.T, rule, tier string) {
		if p, err := ParsePrice(rule); err == nil {
			var sum amount
			if p.addCost(&sum, &usage{in: maxTokens, out: maxTokens, searches: maxTokens}, tier); sum.nano() > maxNano {
				t.Errorf("cost %d", sum.nano())
			}
		}
	})
}

func TestFineTunedAndBedrockNames(t *testing.T) {
	const id = "anthropic.claude-sonnet-4-5-20250929-v1:0"
	p := NewPrices(Settings{Preset: "anthropic", Table: "ft:gpt-4o-mini-2024-07-18=0.3/1.2\n" + id + "=3/15\nus." + id + "=3.3/16.5"})
	for model, want := range map[string]string{
		"ft:gpt-4o-mini-2024-07-18:acme::abc": "ft:gpt-4o-mini-2024-07-18", "openai/ft:gpt-4o-mini-2024-07-18:acme:v2:abc:ckpt-step-9": "ft:gpt-4o-mini-2024-07-18",
		"ft:gpt-4o-2024-08-06:acme::abc": "*", "us." + id: "us." + id, "bedrock/converse/us." + id: "us." + id, "global." + id: id, "eu." + id: "*",
		"arn:aws:bedrock:us-east-1:123456789012:inference-profile/us." + id: "us." + id, "anthropic.claude-3-5-sonnet-20241022-v2:0": "*", "bedrock/claude-sonnet-4-5": "*",
	} {
		if got := p.Resolve(model, testNow); got.Model != want {
			t.Errorf("%q resolves to %q, want %q", model, got.Model, want)
		}
	}
}
