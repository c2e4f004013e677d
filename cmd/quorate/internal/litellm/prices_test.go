package litellm

import (
	"slices"
	"strings"
	"testing"
)

const sample = `{
"sample_spec": {"input_cost_per_token": 0.0, "output_cost_per_token": 0.0, "max_output_tokens": "max output tokens"},
"plain": {"input_cost_per_token": 1.25e-06, "output_cost_per_token": "0.00001", "cache_read_input_token_cost": null, "max_output_tokens": 128000.0},
"vendor/full": {"input_cost_per_token": 3e-06, "output_cost_per_token": 1.5e-05, "cache_read_input_token_cost": 3e-07, "cache_creation_input_token_cost_above_1hr": 5e-06,
  "input_cost_per_token_above_200k_tokens": 6e-06, "output_cost_per_token_above_200k_tokens": 2.25e-05, "input_cost_per_token_batches": 1.5e-06,
  "input_cost_per_audio_token": 1e-05, "search_context_cost_per_query": {"search_context_size_medium": 0.01}},
"ranges": {"tiered_pricing": [{"input_cost_per_token": 5e-08, "output_cost_per_token": 4e-07, "range": [0, 1000.0]}, {"input_cost_per_token": 1e-07, "output_cost_per_token": 8e-07, "range": [1000.0, 2000]}]},
"vectors": {"input_cost_per_token": 6.25e-12, "mode": "embedding"},
"local": {"input_cost_per_token": 0, "output_cost_per_token": 0},
"pictures": {"input_cost_per_token": 0, "output_cost_per_token": 0, "output_cost_per_image": 0.04},
"unpriced": {"mode": "chat"},
"half": {"input_cost_per_token": 1e-06, "mode": "chat"},
"negative": {"input_cost_per_token": -1, "output_cost_per_token": 1e-06},
"per million": {"input_cost_per_token": 3, "output_cost_per_token": 15},
"a=b": {"input_cost_per_token": 0, "output_cost_per_token": 0},
"note": "text"
}`

func TestParse(t *testing.T) {
	got, err := Parse([]byte(sample))
	want := []string{"local=0/0", "plain=1.25/10 max_output=128000", "ranges=0.05/0.4 above:1000=0.1/0.8", "vectors=0.00000625/0",
		"vendor/full=3/15/0.3/3/5 above:200000=6/22.5/0.3 batch=1.5/15/0.3 audio=10/0/0 search=10"}
	if err != nil || !slices.Equal(got.Rules, want) || got.Other != 2 || len(got.Invalid) != 5 {
		t.Errorf("%q, %d others, invalid %q, %v", got.Rules, got.Other, got.Invalid, err)
	}
	for text, cause := range map[string]string{`[]`: "JSON object", `{}`: "no model", "{\n\"m\": {,}}": "line 2", `{"m":{"input_cost_per_token":"1,5"}}`: `"m": input_cost_per_token is 1,5`} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: %v, want %s", text, err, cause)
		}
	}
}

func TestFeePerRequest(t *testing.T) {
	got, err := Parse([]byte(`{"both": {"input_cost_per_token": 0, "output_cost_per_token": 2.8e-7, "input_cost_per_request": 0.005},
"only": {"input_cost_per_query": 0.002, "mode": "search"}, "rank": {"input_cost_per_query": 0.002, "mode": "rerank"},
"bad": {"input_cost_per_token": 0, "output_cost_per_token": 0, "input_cost_per_request": -1}}`))
	want := []string{"both=0/0.28 request=5", "only=0/0 request=2", "rank=0/0 request=2"}
	if err != nil || !slices.Equal(got.Rules, want) || len(got.Invalid) != 1 {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, _ := Parse(b)
		for _, rule := range got.Rules {
			if _, prices, _ := strings.Cut(rule, "="); strings.ContainsAny(rule, "\r\n") || strings.Contains(prices, "NaN") || strings.Contains(prices, "//") {
				t.Errorf("%q", rule)
			}
		}
	})
}
