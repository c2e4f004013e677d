package metering

import (
	"net/http"
	"strings"
	"testing"
)

func sse(chunks ...string) string { return "data: " + strings.Join(chunks, "\n\ndata: ") + "\n\n" }

// charged returns the charge of a call, after checking that it does not depend on how the response is split.
func charged(t *testing.T, call, request string, status int, response string, ended bool) Charge {
	t.Helper()
	var first Charge
	for _, piece := range []int{1 << 30, 7, 1} {
		m := quoted(testPrices, call, strings.NewReader(request))
		if status != 0 {
			m.Respond(status, http.Header{"Content-Type": {"application/json"}})
			for b := []byte(response); len(b) > 0; b = b[min(piece, len(b)):] {
				m.Feed(b[:min(piece, len(b))], false)
			}
			m.Feed(nil, ended)
		}
		if c := m.Charge(true); piece == 1<<30 {
			first = c
		} else if c != first {
			t.Errorf("%.80s in pieces of %d: %+v, but %+v in one", response, piece, c, first)
		}
	}
	return first
}

// Model m costs 3/15/0.3/3.75.
func TestReportedUsage(t *testing.T) {
	const gemini = `{"candidates":[{"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":1000,"candidatesTokenCount":600,"thoughtsTokenCount":400}}`
	for what, x := range map[string]struct {
		call, response string
		in, out, micro uint64
	}{
		"cache reads and writes": {postMessages, `{"content":[{"text":"say \"usage\":{\"input_tokens\":9} \\","input":{"usage":{"input_tokens":99999}}}],
			"usage":{"input_tokens":1000,"output_tokens":100,"cache_read_input_tokens":1000,"cache_creation_input_tokens":2000}}`, 4000, 100, 12300},
		"one-hour cache": {postMessages, `{"usage":{"input_tokens":0,"output_tokens":0,"cache_creation_input_tokens":101000,
			"cache_creation":{"ephemeral_5m_input_tokens":1000,"ephemeral_1h_input_tokens":100000}}}`, 101000, 0, 603750},
		"iterations": {postMessages, `{"usage":{"input_tokens":23000,"output_tokens":1000,"iterations":[{"type":"compaction","input_tokens":180000,"output_tokens":3500},
			{"type":"message","model":null,"input_tokens":23000,"output_tokens":1000}]}}`, 203000, 4500, 676500},
		"an advisor":      {postMessages, `{"usage":{"iterations":[{"input_tokens":1000,"output_tokens":1000,"model":"cheap","type":"advisor_message"}],"input_tokens":1000,"output_tokens":0}}`, 2000, 1000, 6000},
		"many iterations": {postMessages, `{"usage":{"iterations":[` + strings.Repeat(`{"input_tokens":10},`, 999) + `{"input_tokens":10}]}}`, 10000, 0, 30000},
		"message events": {postMessages, "event: message_start\r\n" + sse(`{"message":{"usage":{"input_tokens":1000,"output_tokens":1}}}`, `{"delta":{"text":"}}{ \""}}`) +
			": a \"comment {\r\rdata:{\"usage\":\r\ndata: {\"output_tokens\":100}}\r\n\r\n", 1000, 100, 4500},
		"cache_write_tokens": {postResponses, `{"usage":{"input_tokens":100000,"input_tokens_details":{"cached_tokens":0,"cache_write_tokens":80000},"output_tokens":10000,
			"output_tokens_details":{"reasoning_tokens":9000},"total_tokens":110000}}`, 100000, 10000, 510000},
		"a gateway's prompt_tokens": {postChat, `{"usage":{"prompt_tokens":10000,"completion_tokens":0,"cache_creation_input_tokens":4000,"cache_read_input_tokens":5000,
			"prompt_tokens_details":{"cached_tokens":5000}}}`, 10000, 0, 19500},
		"reasoning only in the total": {postChat, `{"usage":{"prompt_tokens":1000,"completion_tokens":10,"total_tokens":1100,"completion_tokens_details":{"reasoning_tokens":90}}}`, 1000, 100, 4500},
		"response events":             {postResponses, sse(`{"response":{"status":"in_progress","usage":null}}`, `{"response":{"status":"completed","usage":{"input_tokens":1000,"output_tokens":100}}}`), 1000, 100, 4500},
		"tool-use prompt":             {postGemini, `{"usageMetadata":{"promptTokenCount":1000,"candidatesTokenCount":1000,"toolUsePromptTokenCount":100000}}`, 101000, 1000, 318000},
		"an array":                    {postGemini, "[{\"usageMetadata\":{\"promptTokenCount\":1000}}\n,\r\n" + gemini + "]", 1000, 1000, 18000},
		"a byte-order mark":           {postGemini, "\ufeff " + gemini, 1000, 1000, 18000},
		"an interaction": {"POST /v1beta/interactions", sse(`{"interaction":{"status":"in_progress"}}`, `{"usage":{"total_input_tokens":2000,"total_output_tokens":1}}`,
			`{"interaction":{"status":"completed","usage":{"total_input_tokens":2000,"total_cached_tokens":1000,"total_output_tokens":50,"total_thought_tokens":50,"total_tokens":2100}}}`), 2000, 100, 4800},
		"embeddings":       {"POST /v1/embeddings", `{"data":[{"embedding":[0.1,-2e-3]}],"model":"e","usage":{"prompt_tokens":1000000,"total_tokens":1000000}}`, 1000000, 0, 20000},
		"a reported cost":  {postChat, `{"model":"other","usage":{"prompt_tokens":"7","completion_tokens":1,"cost":0.0015}}`, 7, 1, 1500},
		"at the threshold": {postChat, `{"model":"long","usage":{"prompt_tokens":1000,"completion_tokens":1000}}`, 1000, 1000, 3000},
		"above it":         {postChat, `{"model":"long","usage":{"prompt_tokens":1001,"completion_tokens":1000,"prompt_tokens_details":{"cached_tokens":1000}}}`, 1001, 1000, 21010},
		"flex":             {postChat, `{"model":"long","usage":{"prompt_tokens":1000,"completion_tokens":1000},"service_tier":"flex"}`, 1000, 1000, 1500},
		"modalities": {postGemini, `{"modelVersion":"voice","usageMetadata":{"promptTokenCount":300,"candidatesTokenCount":100,"promptTokensDetails":[{"modality":"TEXT","tokenCount":200},
			{"tokenCount":100,"modality":"AUDIO"}],"candidatesTokensDetails":[{"modality":"IMAGE","tokenCount":100}]}}`, 300, 100, 4200},
		"searches":         {postMessages, `{"model":"voice","usage":{"input_tokens":1000,"output_tokens":0,"server_tool_use":{"web_search_requests":2}}}`, 1000, 0, 21000},
		"an unknown route": {"POST /ask", `{"model":"m","usage":{"input_tokens":1000,"output_tokens":100}}`, 1000, 100, 4500},
	} {
		if c := charged(t, x.call, `{"model":"m"}`, 200, x.response, true); c.In != x.in || c.Out != x.out || c.Nano != x.micro*1000 || c.Estimated || c.Unpriced {
			t.Errorf("%s: %+v, want %d in, %d out, %d millionths", what, c, x.in, x.out, x.micro)
		}
	}
}

func TestEstimates(t *testing.T) {
	request := `{"model":"m","max_tokens":20000,"input":"` + strings.Repeat("word ", 791) + `.."}` // 4,000 bytes
	chunk, start := `{"choices":[{"delta":{"content":"12345678"}}]}`, `{"message":{"usage":{"input_tokens":77,"output_tokens":1}}}`
	for what, x := range map[string]struct {
		call     string
		status   int
		response string
		ended    bool
		in, out  uint64
	}{
		"a stream without usage": {postChat, 200, sse(chunk, chunk, "[DONE]"), true, 1000, 4},
		"the caller left":        {postMessages, 200, sse(start) + strings.Repeat(sse(`{"delta":{"text":"a "}}`), 9000), false, 77, 9000},
		"an error event":         {postMessages, 200, sse(start, `{"delta":{"text":"12345678"}}`, `{"type":"error"}`), true, 77, 2},
		"repeated text":          {postResponses, 200, sse(`{"delta":"12345678"}`, `{"text":"12345678"}`, `{"item":{"content":[{"text":"12345678"}]}}`), false, 1000, 2},
		"a cut array":            {postGemini, 200, `[{"candidates":[{"text":"1234"}],"usageMetadata":{"promptTokenCount":5,"candidatesTokenCount":3}},`, true, 5, 3},
		"no output count":        {postGemini, 200, `{"candidates":[{"text":"12345678"}],"usageMetadata":{"promptTokenCount":5}}`, true, 5, 2},
		"usage of zero":          {postChat, 200, `{"choices":[{"message":{"content":"1234"}}],"usage":{"prompt_tokens":0,"completion_tokens":0}}`, true, 1000, 1},
		"implausible usage":      {postChat, 200, `{"usage":{"prompt_tokens":-5,"completion_tokens":1e300}}`, true, 1000, 14},
		"a timeout":              {postChat, 0, "", false, 1000, unseenOut},
		"a cut body":             {postChat, 200, `{"choices":[{"message":{"content":"12`, false, 1000, unseenOut},
		"not JSON":               {postChat, 200, "<html>", true, 1000, unseenOut},
		"embeddings":             {"POST /v1beta/models/m:embedContent", 200, `{"embedding":{"values":[1]}}`, true, 1000, 0},
	} {
		want := Charge{Model: "m", In: x.in, Out: x.out, Nano: x.in*3000 + x.out*15000, Estimated: true}
		if c := charged(t, x.call, request, x.status, x.response, x.ended); c != want {
			t.Errorf("%s: %+v, want %+v", what, c, want)
		}
	}
	if c := charged(t, postChat, request, 200, sse(`{"choices":[{"finish_reason":"stop"}]}`, `{"usage":{"prompt_tokens":5,"completion_tokens":5}}`), false); c.Estimated {
		t.Errorf("the caller left after the usage: %+v", c)
	}
	const one = `{"model":"m","max_tokens":1000,"a":"bc"}` // 10 tokens
	want := Charge{Model: "m", In: 20, Out: 2000, Nano: 20*1500 + 2000*7500, Estimated: true}
	if c := charged(t, "POST /v1/messages/batches", `{"requests":[{"params":`+one+`},{"params":`+one+`}]}`, 200, `{"id":"b"}`, true); c != want {
		t.Errorf("a batch: %+v, want %+v", c, want)
	}
}

func TestFeePerRequest(t *testing.T) {
	const request = `{"model":"fee","max_tokens":1000}`
	if q := quoted(testPrices, postChat, strings.NewReader(request)).Quote(); q.Nano != 5_280_000 {
		t.Errorf("quote: %+v", q)
	}
	for _, usage := range []string{`{"prompt_tokens":1000,"completion_tokens":1000}`, `{"iterations":[{"output_tokens":500},{"output_tokens":500}]}`} {
		if c := charged(t, postChat, request, 200, `{"usage":`+usage+`}`, true); c.Nano != 5_280_000 || c.Estimated {
			t.Errorf("%s: %+v", usage, c)
		}
	}
	if c := charged(t, postChat, request, 400, `{}`, true); c.Nano != 0 {
		t.Errorf("a rejected call: %+v", c)
	}
}

func TestUnknownToolFeesAreMarked(t *testing.T) {
	for members, want := range map[string]bool{
		`"output":[{"type":"image_generation_call"}]`:                          true,
		`"output":[{"type":"file_search_call"}]`:                               true,
		`"output":[{"type":"web_search_call"}]`:                                true,
		`"candidates":[{"groundingMetadata":{"webSearchQueries":["q"]}}]`:      true,
		`"candidates":[{"groundingMetadata":{"groundingChunks":[{}]}}]`:        true,
		`"output":[{"environment":{"type":"container_reference"}}]`:            true,
		`"model":"voice","output":[{"type":"web_search_call"}]`:                false,
		`"tools":[{"type":"file_search"}],"output":[{"type":"function_call"}]`: false,
		`"output":[{"type":"file_search_call"}],"usage":{"cost":0.5}`:          false,
	} {
		c := charged(t, postResponses, `{"model":"m"}`, 200, `{`+members+`,"usage":{"input_tokens":100,"output_tokens":10}}`, true)
		if c.Estimated != want || c.In != 100 || c.Out != 10 {
			t.Errorf("%s: %+v", members, c)
		}
	}
	if c := charged(t, postChat, `{"model":"m","web_search_options":{}}`, 200, `{"usage":{"prompt_tokens":1,"completion_tokens":1}}`, true); !c.Estimated {
		t.Errorf("a chat completion with web search: %+v", c)
	}
}

func TestFailedCallsAreFree(t *testing.T) {
	for _, status := range []int{307, 400, 401, 429, 500, 502, 503, 504, 520, 529} {
		if c := charged(t, postChat, `{"model":"m"}`, status, `{"error":{"message":"no"}}`, true); c != (Charge{Model: "m"}) {
			t.Errorf("%d: %+v", status, c)
		}
	}
	if c := quoted(testPrices, postChat, strings.NewReader(`{"model":"m"}`)).Charge(false); c != (Charge{Model: "m"}) {
		t.Errorf("never sent: %+v", c)
	}
}

func TestWhichModelIsPriced(t *testing.T) {
	for _, x := range []struct {
		requested, reported string
		nano                uint64
	}{{"m", "cheap", 1000}, {"cheap", "upstream-name", 1000}, {"alias", "m-2025-08-07", 3000}, {"new", "new-2", 10000}} {
		c := charged(t, postChat, `{"model":"`+x.requested+`"}`, 200, `{"model":"`+x.reported+`","usage":{"prompt_tokens":1}}`, true)
		if c.Model != x.reported || c.Nano != x.nano || c.Unpriced != (x.requested == "new") {
			t.Errorf("%+v: %+v", x, c)
		}
	}
}

func FuzzResponse(f *testing.F) {
	f.Add(`[{"model":"m","usage":{"input_tokens":1,"iterations":[{"type":"compaction","input_tokens":1}],"promptTokensDetails":[{"modality":"AUDIO","tokenCount":1}]}}]`)
	f.Add(sse(`{"message":{"usage":{"input_tokens":1}}}`, "[DONE]"))
	f.Add(invokeStream(`{"generation":"a"}`) + frame("metadata", `{"usage":{"inputTokens":1}}`))
	f.Fuzz(func(t *testing.T, response string) {
		if c := charged(t, postMessages, `{"model":"m"}`, 200, response, true); c.Nano > maxNano || c.Estimated && c.Nano == 0 || len(c.Model) > maxModelBytes {
			t.Errorf("%+v", c)
		}
	})
}

func TestUsageBeforeMoreTextIsNotFinal(t *testing.T) {
	const usage = `"usage":{"prompt_tokens":10,"completion_tokens":1}`
	text := `"choices":[{"delta":{"content":"` + strings.Repeat("word", 500) + `"},"finish_reason":"stop"}]`
	if c := charged(t, postChat, `{"model":"m"}`, 200, sse("{"+usage+"}", "{"+text+"}", "[DONE]"), true); !c.Estimated || c.In != 10 || c.Out != 500 {
		t.Errorf("%+v", c)
	}
	if c := charged(t, postChat, `{"model":"m"}`, 200, sse("{"+usage+"}", "{"+usage+","+text+"}", "[DONE]"), true); c.Estimated {
		t.Errorf("with usage and text in one chunk: %+v", c)
	}
}

func TestRequestedProviderSetsThePrice(t *testing.T) {
	for _, other := range []string{"m", "azure/m", "m-2025-08-07"} {
		prices := NewPrices(Settings{Host: "x.openai.azure.com", Table: other + "=1/1\nazure/eu/m=2/2"})
		if got := quoted(prices, postChat, strings.NewReader(`{"model":"azure/eu/m"}`)).price("m-2025-08-07").Rule; got != "azure/eu/m=2/2" {
			t.Error(got)
		}
	}
}
