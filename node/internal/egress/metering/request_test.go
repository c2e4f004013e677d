package metering

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
)

var testPrices = NewPrices(Settings{API: "openai", Rules: []string{"m=3/15/0.3/3.75 max_output=8000", "cheap=1/2", "e=0.02/0", "fee=0/0.28 request=5",
	"long=1/2/0.1 above:1000=10/20/1 flex=0.5/1", "voice=1/2 audio=10/20 image=0/30 search=10"}})

// quoted returns the meter of a request such as "POST /v1/messages".
func quoted(p *Prices, call string, body io.Reader) *Meter {
	method, path, _ := strings.Cut(call, " /")
	m := New(p, method, strings.Split(path, "/"), testNow)
	if m.WantsRequest() {
		m.ReadRequest(body, "application/json", 0)
	}
	return m
}

const (
	postChat      = "POST /v1/chat/completions"
	postMessages  = "POST /v1/messages"
	postResponses = "POST /v1/responses"
	postGemini    = "POST /v1beta/models/m:streamGenerateContent"
)

func TestQuotes(t *testing.T) {
	for _, x := range []struct {
		call, body, model string
		out               uint64
		referred          bool // the request refers to input that it does not contain
	}{
		{postChat, `{"messages":[{"model":"cheap","content":"\"model\":\"cheap\" \\"}],"max_tokens":100,"n":3,"model":"m"}`, "m", 300, false},
		{postChat, `{"model":"cheap","mod\u0065l":"\u006d","max_completion_tokens":1e2,"n":null}`, "m", 100, false},
		{postChat, `{"model":"m"}`, "m", likelyOut, false},
		{postChat, `{"model":"cheap"}`, "cheap", likelyOut, false},
		{postChat, `{"model":"m","max_tokens":-1}`, "m", likelyOut, false},
		{postChat, `{"model":"m","max_tokens":5,"n":5000}`, "m", 5, false},
		{postChat, `{"model":"m","max_tokens":5,`, "m", 5, false},
		{postChat, `{"model":"m","max_tokens":5,"tools":[{"type":"function","function":{"parameters":{"url":{"type":"string"},"max_tokens":9}}}]}`, "m", 5, false},
		{postChat, `{"model":"m","max_tokens":5,"messages":[{"content":[{"image_url":{"url":"https://x.example/a.png"}}]}]}`, "m", 5, true},
		{postMessages, `{"model":"m","max_tokens":5,"messages":[{"content":[{"type":"tool_use","input":{"url":"https://x.example"}}]}]}`, "m", 5, false},
		{postMessages, `{"model":"m","max_tokens":5,"messages":[{"content":[{"source":{"type":"file","file_id":"f"}}]}]}`, "m", 5, true},
		{postMessages, `{"model":"m","max_tokens":5,"tools":[{"type":"web_search_20250305"}]}`, "m", 5, true},
		{postResponses, `{"model":"m","max_output_tokens":5,"previous_response_id":null}`, "m", 5, false},
		{postResponses, `{"model":"m","max_output_tokens":5,"previous_response_id":"resp_1"}`, "m", 5, true},
		{postGemini, `{"contents":[],"generationConfig":{"maxOutputTokens":50,"candidateCount":2}}`, "m", 100, false},
		{postGemini, `{"model":"cheap","generation_config":{"max_output_tokens":50},"cachedContent":"c/1"}`, "m", 50, true},
		{postGemini, `{"tools":[{"googleSearch":{}}]}`, "m", likelyOut, true},
		{"POST /v1/embeddings", `{"model":"e","input":["a","b"]}`, "e", 0, false},
		{"POST /openai/deployments/m/chat/completions", `{"max_tokens":5}`, "m", 5, false},
		{"POST /v1/messages/batches", `{"requests":[{"params":{"model":"m","max_tokens":5}},{"params":{"max_tokens":7,"model":"cheap"}}]}`, "m", 12, false},
		{"POST /v1beta/models/m:batchGenerateContent", `{"batch":{"inputConfig":{"requests":{"requests":[{"request":{"generationConfig":{"maxOutputTokens":9}}}]}}}}`, "m", 9, false},
		{"POST /v1/completions/stream", `{"model":"m"}`, "m", likelyOut, false},
		{"POST /api/generate", `{"model":"m"}`, "m", likelyOut, false},
	} {
		q := quoted(testPrices, x.call, strings.NewReader(x.body)).Quote()
		if q.Model != x.model || q.Out != x.out || (q.In >= referredTokens/bytesPerToken) != x.referred || q.In == 0 || q.Nano == 0 || q.Free || q.Unpriced {
			t.Errorf("%s %s: %+v", x.call, x.body, q)
		}
		if again := quoted(testPrices, x.call, iotest.OneByteReader(strings.NewReader(x.body))).Quote(); again != q {
			t.Errorf("%s byte by byte: %+v, want %+v", x.body, again, q)
		}
	}
}

func TestQuoteAmounts(t *testing.T) {
	const body = `{"model":"m","max_tokens":100}`
	if q := quoted(testPrices, postMessages, strings.NewReader(body)).Quote(); q.Nano != 8*3000+100*15000 {
		t.Errorf("%+v, want a token for four bytes", q)
	}
	if q := quoted(testPrices, postChat, strings.NewReader(`{"model":"new\n","max_tokens":1}`)).Quote(); !q.Unpriced || q.Nano == 0 || q.Model != "new?" {
		t.Errorf("without a price: %+v", q)
	}
	picture := `{"model":"m","messages":[{"content":[{"source":{"data":"` + strings.Repeat("A", 1<<20) + `"}}]}]}`
	if q := quoted(testPrices, postMessages, strings.NewReader(picture)).Quote(); q.In < minMediaTokens || q.In > 10_000 {
		t.Errorf("an inline image: %+v", q)
	}
	m := New(testPrices, "POST", []string{"v1", "audio", "transcriptions"}, testNow)
	m.ReadRequest(strings.NewReader("--b\r\nContent-Disposition: form-data; name=file\r\n\r\nRIFF\r\n--b\r\nContent-Disposition: form-data; name=model\r\n\r\nvoice\r\n--b--\r\n"), "multipart/form-data; boundary=b", 140)
	if q := m.Quote(); q.Model != "voice" || q.Nano == 0 {
		t.Errorf("a form: %+v", q)
	}
}

func TestFreeEndpoints(t *testing.T) {
	for _, call := range []string{"GET /v1/models", "POST /api/show", "GET /api/tags", "POST /model/m/count-tokens", "POST /v1/messages/count_tokens", "POST /v1beta/models/m:countTokens", "GET /v1/responses/resp_1",
		"POST /v1/responses/resp_1/cancel", "POST /v1/responses/input_tokens", "GET /v1/messages/batches/b/results", "GET /v1beta/interactions/i", "POST /v1/chat/completions/chatcmpl-1"} {
		m := quoted(testPrices, call, strings.NewReader(`{"model":"m"}`))
		m.Respond(200, http.Header{"Content-Type": {"application/json"}})
		m.Feed([]byte(`{"model":"m","usage":{"input_tokens":5,"output_tokens":5}}`), true)
		if q, c := m.Quote(), m.Charge(true); !q.Free || c != (Charge{}) {
			t.Errorf("%s: %+v, %+v", call, q, c)
		}
	}
	for _, call := range []string{"GET /repos/a/b", "POST /repos/a/b/issues", "POST /channels/1/messages"} {
		m := quoted(NewPrices(Settings{}), call, strings.NewReader(`{"content":"hello"}`))
		m.Respond(200, http.Header{"Content-Type": {"application/json"}})
		m.Feed([]byte(`{"model":"Fiat 500","usage":{"minutes":5}}`), true)
		if m.Quote() != (Quote{Free: true}) || m.Charge(true) != (Charge{}) {
			t.Errorf("%s of another API: %+v, %+v", call, m.Quote(), m.Charge(true))
		}
	}
}

// repeated is an endless body.
type repeated byte

func (r repeated) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(r)
	}
	return len(p), nil
}

func TestLargeBodiesUseBoundedMemory(t *testing.T) {
	const size = 100 << 20
	around := func(head, tail string) io.Reader {
		return io.MultiReader(strings.NewReader(head), io.LimitReader(repeated('a'), size), strings.NewReader(tail))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	m := quoted(testPrices, postChat, around(`{"messages":[{"content":"`, `"}],"max_tokens":9,"model":"m"}`))
	m.Respond(200, http.Header{"Content-Type": {"text/event-stream"}})
	stream := HideUsage(around(`data: {"choices":[{"delta":{"content":"`, `"}}],"usage":{"prompt_tokens":5,"completion_tokens":6}}`+"\n\n"))
	for buf, err := make([]byte, 32<<10), error(nil); err == nil; {
		var n int
		n, err = stream.Read(buf)
		m.Feed(buf[:n], err == io.EOF)
	}
	runtime.ReadMemStats(&after)
	if q, c := m.Quote(), m.Charge(true); q.Model != "m" || q.In < size/bytesPerToken || q.Out != 9 || c != (Charge{Model: "m", In: 5, Out: 6, Nano: 105_000}) {
		t.Errorf("%+v, %+v", q, c)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > 4<<20 {
		t.Errorf("%d bytes were allocated", n)
	}
}

// checkUsageEdit checks that the edit of a request only turns include_usage on.
func checkUsageEdit(t *testing.T, body string) {
	var want, got map[string]any
	edit, ok := quoted(testPrices, postChat, strings.NewReader(body)).UsageEdit()
	if json.Unmarshal([]byte(body), &want) != nil {
		return
	}
	if want["usage"] != nil {
		return // see TestRouterUsageIsNotHidden
	}
	options, isObject := want["stream_options"].(map[string]any)
	if want["stream_options"] != nil && !isObject || strings.Count(body, `"stream"`) > 1 || strings.Count(body, "stream_options") > 1 || strings.Count(body, "include_usage") > 1 {
		return // the origin rejects it, or a key is repeated
	}
	if _, scalar := options["include_usage"].(bool); !scalar && options["include_usage"] != nil || want["stream"] == "true" {
		return
	}
	if needed := want["stream"] == true && options["include_usage"] != true; ok != needed {
		t.Fatalf("%s: edit %+v", body, edit)
	} else if !needed {
		return
	}
	if options == nil {
		options = map[string]any{}
	}
	options["include_usage"], want["stream_options"] = true, options
	edited := body[:edit.From] + edit.Text + body[edit.To:]
	if err := json.Unmarshal([]byte(edited), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s becomes %s: %v", body, edited, err)
	}
}

func FuzzRequest(f *testing.F) {
	for _, options := range []string{``, `,"stream_options":null `, `,"stream_options":{ }`, `,"stream_options":{"include_usage":false}`, `,"stream_options":{"include_usage":true}`,
		`,"stream_options":{"a":1}`, `,"stream_options":{"a":{},"include_usage":null,"b":[]}`, `,"x":{"include_usage":true}`} {
		f.Add(`{"model":"m", "stream": true` + options + "}\n")
		f.Add(`{"model":"m","stream":false` + options + "}")
	}
	f.Fuzz(func(t *testing.T, body string) {
		checkUsageEdit(t, body)
		for _, call := range []string{postChat, "POST /v1/messages/batches"} {
			if q := quoted(testPrices, call, strings.NewReader(body)).Quote(); q.In > maxTokens || q.Out > maxTokens || len(q.Model) > maxModelBytes {
				t.Errorf("%+v", q)
			}
		}
	})
}

func TestHideUsage(t *testing.T) {
	const kept = `data: {"choices":[],"prompt_filter_results":[]}` + "\n\n" + `data: {"choices":[{"delta":{"content":"\"usage\":null"}}],"usage":{"prompt_tokens":1}}` + "\n\n"
	const sent = kept + `data: {"choices":[{"a":{"usage":null}}], "usage": null}` + "\n\n" + `data:{"usage":null,"choices":[{}]}` + "\n\n" +
		`data: {"choices":[],"usage":{"prompt_tokens":1}}` + "\n\ndata: [DONE]"
	const want = kept + `data: {"choices":[{"a":{"usage":null}}]}` + "\n\n" + `data:{"choices":[{}]}` + "\n\ndata: [DONE]"
	for _, end := range []string{"\n", "\r\n"} {
		sent := strings.ReplaceAll(sent, "\n", end)
		for _, r := range []io.Reader{strings.NewReader(sent), iotest.OneByteReader(strings.NewReader(sent))} {
			if got, err := io.ReadAll(HideUsage(r)); err != nil || string(got) != strings.ReplaceAll(want, "\n", end) {
				t.Errorf("%q, %v", got, err)
			}
		}
	}
}

func FuzzHideUsage(f *testing.F) {
	f.Add([]byte("data: {\"choices\":[{}],\"usage\":null}\n\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := io.ReadAll(HideUsage(bytes.NewReader(b)))
		if err != nil || !bytes.Contains(b, []byte(`"usage"`)) && !bytes.Equal(got, b) {
			t.Errorf("%q, %v", got, err)
		}
	})
}

func BenchmarkMeter(b *testing.B) {
	request := `{"model":"m","messages":[` + strings.Repeat(`{"role":"user","content":[{"type":"text","text":"a \"line\"\n"}]},`, 8) + `{}]}`
	response := []byte(`{"id":"r","model":"m","choices":[{"message":{"content":"Yes"},"finish_reason":"stop"}],"usage":{"prompt_tokens":90,"completion_tokens":1}}`)
	b.ReportAllocs()
	for b.Loop() {
		m := quoted(testPrices, postChat, strings.NewReader(request))
		m.Respond(200, http.Header{"Content-Type": {"application/json"}})
		m.Feed(response, true)
		if c := m.Charge(true); c.Estimated {
			b.Fatal(c)
		}
	}
}
