package metering

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// frame returns a frame of an AWS event stream, with placeholders for its checksums.
func frame(header, payload string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(16+len(header)+len(payload)))
	return string(binary.BigEndian.AppendUint32(b, uint32(len(header)))) + `{"{"` + header + payload + `"}}[`
}

func invokeStream(chunks ...string) (stream string) {
	for _, c := range chunks {
		stream += frame("chunk", `{"bytes":"`+base64.StdEncoding.EncodeToString([]byte(c))+`","p":"abc"}`)
	}
	return stream
}

var billPrices = Settings{API: "other", Rules: []string{"m=2/10/0.2/2.5 flex=1/5 priority=4/20 search=10", "plain=2/10", "us.a.m-v1:0=3/15/0.3/3.75 priority=6/30",
	"long=2/10 above:500=4/20 priority=4/20"}}

// billCase is a response with the provider's bill for it, in millionths.
type billCase struct {
	call, request, response string
	header                  http.Header
	bill                    float64
}

func (x billCase) charge(piece int) Charge {
	m := quoted(NewPrices(billPrices), cmp.Or(x.call, postChat), strings.NewReader(cmp.Or(x.request, `{"model":"m"}`)))
	m.Respond(200, x.header)
	for b := range slices.Chunk([]byte(x.response), piece) {
		m.Feed(b, false)
	}
	m.Feed(nil, true)
	return m.Charge(true)
}

const (
	bedrock       = "POST /model/us.a.m-v1:0/"
	chatUsage     = `"usage":{"prompt_tokens":1000,"completion_tokens":100`
	messageUsage  = `"usage":{"input_tokens":1000,"output_tokens":100`
	geminiUsage   = `"usageMetadata":{"promptTokenCount":1000,"candidatesTokenCount":100,"totalTokenCount":1100`
	converseUsage = `"usage":{"inputTokens":1000,"outputTokens":100`
	invokeMetrics = `"amazon-bedrock-invocationMetrics":{"inputTokenCount":1000,"outputTokenCount":100,"invocationLatency":9,"firstByteLatency":3}`
	ollamaEnd     = `{"model":"m","done":true,"context":[1,2],"total_duration":5,"prompt_eval_count":1000,"eval_count":100,"eval_duration":4}`
)

var exactBills = map[string]billCase{
	"converse": {call: bedrock + "converse", response: `{` + converseUsage + `,"totalTokens":1100,"serverToolUsage":{}},"metrics":{"latencyMs":5}}`, bill: 4500},
	"converse with a cache": {call: bedrock + "converse", bill: 4500 + 2000*0.3 + 100*3.75 + 300*6, response: `{` + converseUsage + `,"totalTokens":3500,
		"cacheReadInputTokens":2000,"cacheWriteInputTokens":400,"cacheDetails":[{"inputTokens":300,"ttl":"1h"},{"ttl":"5m","inputTokens":100}]}}`},
	"converse-stream": {call: bedrock + "converse-stream", bill: 9000,
		response: frame("delta", `{"delta":{"text":"a"}}`) + frame("metadata", `{`+converseUsage+`},"serviceTier":{"type":"priority"}}`)},
	"invoke": {call: bedrock + "invoke", response: `{"model":"m",` + messageUsage + `}}`, bill: 4500},
	"invoke with headers": {call: bedrock + "invoke", response: `{"generation":"a"}`, bill: 4500,
		header: http.Header{"X-Amzn-Bedrock-Input-Token-Count": {"1000"}, "X-Amzn-Bedrock-Output-Token-Count": {"100"}}},
	"invoke stream":     {call: bedrock + "invoke-with-response-stream", response: invokeStream(`{"generation":"a"}`, `{`+invokeMetrics+`}`), bill: 4500},
	"Ollama":            {call: "POST /api/chat", response: ollamaEnd, bill: 3000},
	"Ollama stream":     {call: "POST /api/generate", response: `{"response":"a","done":false}` + "\n" + ollamaEnd + "\n", bill: 3000},
	"Ollama embeddings": {call: "POST /api/embed", response: `{"embeddings":[[1]],"prompt_eval_count":1000}`, bill: 2000},

	"the customer's key":        {response: `{` + chatUsage + `,"cost":0.01125,"is_byok":true,"cost_details":{"upstream_inference_cost":0.225}}}`, bill: 236250},
	"the router's key":          {response: `{` + chatUsage + `,"cost":0.225,"is_byok":false,"cost_details":{"upstream_inference_cost":0.225}}}`, bill: 225000},
	"a free model":              {request: `{"model":"x:free"}`, response: `{` + chatUsage + `,"cost":0}}`},
	"an itemized cost":          {response: `{` + chatUsage + `,"search_context_size":"low","cost":{"request_cost":0.014,"total_cost":0.017}}}`, bill: 17000},
	"a cost in a header":        {request: `{"model":"x"}`, response: `{` + chatUsage + `}}`, header: http.Header{"X-Litellm-Response-Cost": {"1.5e-05"}}, bill: 15},
	"a gateway without a price": {response: `{` + chatUsage + `}}`, header: http.Header{"X-Litellm-Response-Cost": {"0.0"}}, bill: 3000},

	"reasoning with a cache hit": {response: `{` + chatUsage + `,"total_tokens":3100,"prompt_tokens_details":{"cached_tokens":800}}}`, bill: 200*2 + 800*0.2 + 2100*10},
	"a prompt without its cache": {response: `{` + chatUsage + `,"total_tokens":1900,"cache_read_input_tokens":800}}`, bill: 3000 + 800*0.2},
	"top-level cached tokens":    {response: `{` + chatUsage + `,"cached_tokens":800}}`, bill: 200*2 + 800*0.2 + 1000},
	"priority traffic":           {call: postGemini, response: `{` + geminiUsage + `,"trafficType":"ON_DEMAND_PRIORITY"}}`, bill: 6000},
	"flex traffic":               {call: postGemini, response: `{` + geminiUsage + `,"trafficType":"ON_DEMAND_FLEX"}}`, bill: 1500},
	"a downgraded tier":          {request: `{"model":"m","service_tier":"priority"}`, response: `{"service_tier":"default",` + chatUsage + `}}`, bill: 3000},
	"visits to pages": {call: postResponses, bill: 13000, response: `{"output":[{"action":{"type":"open_page"},"type":"web_search_call"},
		{"type":"web_search_call","action":{"type":"search"}},{"type":"web_search_call","action":{"type":"find_in_page"}}],` + messageUsage + `}}`},
	"a default cache lifetime": {bill: 3050, response: `{` + messageUsage + `,"input_tokens_details":{"cache_write_tokens":100,
		"cache_write_tokens_details":{"ttl_30m_tokens":100,"ttl_12h_tokens":0}}}}`},
	"harmless fields":   {response: `{` + chatUsage + `,"queue_time":0.2,"new_tokens":0,"other":null,"inference_geo":"global","latency_checkpoint":{"ms":5}}}`, bill: 3000},
	"only an error":     {call: postMessages, response: sse(`{"type":"ping"}`, `{"type":"error","error":{"type":"overloaded_error"}}`)},
	"only an exception": {call: bedrock + "converse-stream", response: frame(":exception-type", `{"message":"throttled"}`)},
}

// markedBills have the part of the bill that the response shows.
var markedBills = map[string]billCase{
	"an unknown count":           {response: `{` + chatUsage + `,"num_sources_used":3}}`, bill: 3000},
	"an unknown fee":             {response: `{` + chatUsage + `,"fees":{"tool":0.002}}}`, bill: 3000},
	"an unknown list":            {response: `{` + chatUsage + `,"extras":[{"tokens":5}]}}`, bill: 3000},
	"an unknown setting":         {response: `{` + chatUsage + `,"search_context_size":"high"}}`, bill: 3000},
	"an invalid count":           {response: `{` + chatUsage + `,"cached_tokens":-1}}`, bill: 3000},
	"an unknown tier":            {response: `{"service_tier":"scale",` + chatUsage + `}}`, bill: 3000},
	"an unpriced tier":           {response: `{"model":"plain","service_tier":"priority",` + chatUsage + `}}`, bill: 3000},
	"a tier without long prices": {response: `{"model":"long","service_tier":"priority",` + chatUsage + `}}`, bill: 6000},
	"an unconfirmed tier":        {call: postGemini, request: `{"serviceTier":"PRIORITY"}`, response: `{` + geminiUsage + `}}`, bill: 6000},
	"a region":                   {response: `{` + messageUsage + `,"inference_geo":"us"}}`, bill: 3000},
	"unpriced audio":             {response: `{` + chatUsage + `,"prompt_tokens_details":{"audio_tokens":500}}}`, bill: 3000},
	"a larger total":             {response: `{` + messageUsage + `,"total_tokens":1200}}`, bill: 3200},
	"a smaller total":            {response: `{` + chatUsage + `,"total_tokens":900}}`, bill: 3000},
	"only a router's fee":        {response: `{` + chatUsage + `,"cost":0.001,"is_byok":true}}`, bill: 4000},
	"optimized latency":          {call: bedrock + "converse", response: `{` + converseUsage + `},"performanceConfig":{"latency":"optimized"}}`, bill: 4500},
	"a guardrail":                {call: bedrock + "converse", request: `{"guardrailConfig":{}}`, response: `{` + converseUsage + `}}`, bill: 4500},
	"an unpriced region":         {call: "POST /model/eu.a.m-v1:0/invoke", response: `{"model":"m",` + messageUsage + `}}`, bill: 3000},
	"an oversized frame":         {call: bedrock + "converse-stream", response: frame("", strings.Repeat(" ", maxFrameBytes)) + frame("", `{`+converseUsage+`}}`), bill: 1},
	"a short frame":              {call: bedrock + "converse-stream", response: strings.Repeat("\x00", 40), bill: 1},
	"a cut Ollama stream":        {call: "POST /api/generate", response: strings.Repeat(`{"response":"a","done":false}`+"\n", 50), bill: 500},
	"an unknown endpoint":        {call: "POST /v2/ask", request: `{"q":"a"}`, response: `{"answer":"b"}`, bill: 1},
}

func TestChargesAreExactOrMarked(t *testing.T) {
	for _, piece := range []int{1 << 30, 7, 1} {
		for name, x := range exactBills {
			if c := x.charge(piece); c.Estimated || c.Unpriced || c.Nano != uint64(math.Round(x.bill*1000)) {
				t.Errorf("%s in pieces of %d: %+v, want %g millionths", name, piece, c, x.bill)
			}
		}
		for name, x := range markedBills {
			if c := x.charge(piece); !c.Estimated || c.Nano < uint64(x.bill*1000) {
				t.Errorf("%s in pieces of %d: %+v, want an estimate of at least %g millionths", name, piece, c, x.bill)
			}
		}
	}
}

func TestRouterUsageIsNotHidden(t *testing.T) {
	if edit, ok := quoted(testPrices, postChat, strings.NewReader(`{"model":"m","stream":true,"usage":{"include":true}}`)).UsageEdit(); ok {
		t.Errorf("%+v", edit)
	}
}

func TestAPIDecidesWhatIsBillable(t *testing.T) {
	if quoted(NewPrices(Settings{}), postMessages, strings.NewReader("{}")).Quote().Free {
		t.Error("a provider's path passes a spent budget")
	}
	for _, x := range []struct {
		api, call string
		want      bool
	}{
		{NoAPI, postChat, false}, {"", postChat, true}, {"", bedrock + "converse", true}, {"", "POST /api/chat", true}, {"", "POST /cars", false},
		{"openai", "POST /v1/threads/t/runs", true}, {"openai", "POST /v1/conversations", false}, {"other", "POST /v1/conversations", true}, {"google", "POST /upload/v1beta/files", false},
	} {
		m := quoted(NewPrices(Settings{API: x.api}), x.call, strings.NewReader(`{"model":"m"}`))
		m.Respond(200, http.Header{"Content-Type": {"text/plain"}})
		if c := m.Charge(true); c.Nano > 0 != x.want || x.want && m.Quote().Free {
			t.Errorf("%+v: %+v, %+v", x, m.Quote(), c)
		}
	}
}

func TestEstimateIncludesAKnownContext(t *testing.T) {
	m := quoted(testPrices, "POST /v1/responses", strings.NewReader(`{"model":"m","background":true,"previous_response_id":"r"}`))
	m.QuoteWithContext(300_000)
	if c := m.Charge(true); c.In < 300_000 {
		t.Errorf("%+v", c)
	}
}

func TestZeroTotalsDoNotSettleABatch(t *testing.T) {
	if new(Charge).AddResult(testPrices, testNow, []byte(`{"status":"completed","usage":{"input_tokens":0,"output_tokens":0}}`), true) {
		t.Error("the batch became free")
	}
}
