package proxy

import (
	"strings"
	"testing"
)

// Each provider's usage is parsed however the response is chunked. Text that only resembles usage
// is ignored.
func TestUsage(t *testing.T) {
	for what, x := range map[string]struct {
		stream bool
		answer string
		want   usage
	}{
		"whole": {false, `{"id":"m","model":"m-1","content":[{"type":"text","text":"say \"usage\":{\"input_tokens\":9} \\"}],"usage":{"input_tokens":10,"output_tokens":5,"cache_read_input_tokens":3,"cache_creation_input_tokens":2}}`,
			usage{"m-1", 10, 5, 3, 2, 0}},
		"events": {true, "event: message_start\ndata: {\"type\":\"message_start\",\"message\":{\"model\":\"m-2\",\"usage\":{\"input_tokens\":10,\"output_tokens\":1}}}\n\n" +
			"data: {\"type\":\"content_block_delta\",\"delta\":{\"text\":\"}}{ \\\"\"}}\n\n: a \"comment\ndata: {\"type\":\"message_delta\",\"usage\":{\"output_tokens\":42}}\n\n", usage{"m-2", 10, 42, 0, 0, 0}},
		"another service": {false, `{"model":"g","choices":[{"usage":{"prompt_tokens":99}}],"usage":{"prompt_tokens":100,"completion_tokens":7,"total_tokens":107,"prompt_tokens_details":{"cached_tokens":60},"cost":0.0015}}`,
			usage{"g", 40, 7, 60, 0, 1_500_000}},
		"the end of a stream": {true, "data: {\"type\":\"response.completed\",\"response\":{\"model\":\"g\",\"usage\":{\"input_tokens\":5,\"input_tokens_details\":{\"cached_tokens\":0},\"output_tokens\":6}}}\n\ndata: [DONE]\n\n",
			usage{"g", 5, 6, 0, 0, 0}},
		"garbage":       {false, `{"usage":{"input_tokens":-5,"output_tokens":1e300,"prompt_tokens":"7"}}`, usage{in: 7}},
		"other types":   {false, `{"usage":{"input_tokens":{"a":1},"x":[7,"8"],"9":"output_tokens", "output_tokens" : 5}}`, usage{out: 5}},
		"a list":        {false, `{"usage":[{"input_tokens":5}]}`, usage{}},
		"a tool's":      {false, `{"content":[{"input":{"usage":{"input_tokens":5}}}],"message":[{"usage":{"input_tokens":5}}]}`, usage{}},
		"no end":        {false, `{"usage":{"input_tokens":5,"x":"` + strings.Repeat("a", maxUsageBytes) + `"},"usage":{"input_tokens":6}}`, usage{in: 6}},
		"only brackets": {false, strings.Repeat("]}", 100) + `{"usage":{"input_tokens":5}}`, usage{in: 5}},
	} {
		for _, piece := range []int{1, 7, 1 << 20} {
			r := usageScanner{stream: x.stream}
			for b := []byte(x.answer); len(b) > 0; b = b[min(piece, len(b)):] {
				r.feed(b[:min(piece, len(b))])
			}
			if r.usage != x.want {
				t.Errorf("%s by %d: %+v, want %+v", what, piece, r.usage, x.want)
			}
		}
	}
}

func FuzzUsage(f *testing.F) {
	f.Add([]byte(`{"model":"m","usage":{"input_tokens":1}}`), true)
	f.Fuzz(func(t *testing.T, b []byte, stream bool) {
		r := usageScanner{stream: stream}
		r.feed(b)
		if r.usage.tokens() > 6*maxTokens || len(r.take) > maxUsageBytes {
			t.Errorf("%+v", r.usage)
		}
	})
}
