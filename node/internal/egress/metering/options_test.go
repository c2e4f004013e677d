package metering

import (
	"net/http"
	"strings"
	"testing"
)

var optionPrices = NewPrices(Settings{API: "other", Rules: []string{"m=2/10 ultrafast=12/60 scale=1/5", "spare=1/1", "listener=0/0 audio_second=0.0001"}})

func fallbackResponse(declinedOutput, trigger string) string {
	return `{"model":"spare","content":[{"type":"fallback","trigger":{` + trigger + `}}],` + messageUsage + `,"iterations":[
		{"type":"message","model":"m","input_tokens":1000,"output_tokens":` + declinedOutput + `},
		{"type":"fallback_message","model":"spare","input_tokens":1000,"output_tokens":100}]}}`
}

func TestTiersAndFallbacksHavePrices(t *testing.T) {
	for name, x := range map[string]struct {
		response   string
		millionths uint64
		estimated  bool
	}{
		"ultrafast":                   {`{"service_tier":"ultrafast",` + chatUsage + `}}`, 18000, false},
		"scale":                       {`{"service_tier":"scale",` + chatUsage + `}}`, 1500, false},
		"a refusal after some output": {fallbackResponse("10", `"category":"cyber"`), 2100 + 1100, false},
		"a billed refusal":            {fallbackResponse("0", `"category":"bio"`), 2000 + 1100, false},
		"a free refusal":              {fallbackResponse("0", `"category":"cyber"`), 1100, false},
		"a refusal without category":  {fallbackResponse("0", `"category":null`), 1100, false},
		"a new category":              {fallbackResponse("0", `"category":"new"`), 2000 + 1100, true},
		"a refusal without a trigger": {fallbackResponse("0", ""), 2000 + 1100, true},
	} {
		m := quoted(optionPrices, postMessages, strings.NewReader(`{"model":"m"}`))
		m.Respond(200, nil)
		m.Feed([]byte(x.response), true)
		if c := m.Charge(true); c.Nano != x.millionths*1000 || c.Estimated != x.estimated {
			t.Errorf("%s: got %+v, want %d millionths, estimated: %t", name, c, x.millionths, x.estimated)
		}
	}
}

func TestLastRefusalIsChargedOnlyIfItIsBilled(t *testing.T) {
	details := func(category string) string {
		return `"stop_reason":"refusal","stop_details":{"type":"refusal","category":` + category + `}`
	}
	const noOutput = `"usage":{"input_tokens":1000,"output_tokens":0`
	plain := func(category, usage string) string {
		return `{"model":"m","content":[],` + details(category) + `,` + usage + `}}`
	}
	stream := func(category, output string) string {
		return `data: {"type":"message_start","message":{"model":"m","stop_details":null,` + noOutput + "}}}\n\n" +
			`data: {"type":"message_delta","delta":{` + details(category) + `},"usage":{"output_tokens":` + output + "}}\n\n"
	}
	twice := func(first, last string) string {
		return `{"model":"spare","content":[{"type":"fallback","trigger":{"category":` + first + `}}],` + details(last) + `,` + noOutput + `,"iterations":[
			{"type":"message","model":"m","input_tokens":1000,"output_tokens":0},
			{"type":"fallback_message","model":"spare","input_tokens":1000,"output_tokens":0}]}}`
	}
	const compacted = `,"iterations":[{"type":"compaction","input_tokens":500,"output_tokens":10},{"type":"message","input_tokens":1000,"output_tokens":0}]`
	for name, x := range map[string]struct {
		response   string
		millionths uint64
		estimated  bool
	}{
		"a free category":         {plain(`"cyber"`, noOutput), 0, false},
		"no category":             {plain(`null`, noOutput), 0, false},
		"a billed category":       {plain(`"bio"`, noOutput), 2000, false},
		"a new category":          {plain(`"new"`, noOutput), 2000, true},
		"after some output":       {plain(`"cyber"`, messageUsage), 3000, false},
		"a new one after output":  {plain(`"new"`, messageUsage), 3000, false},
		"after a compaction":      {plain(`"cyber"`, noOutput+compacted), 1100, false},
		"a stream":                {stream(`"general_harms"`, "0"), 0, false},
		"a stream with output":    {stream(`"general_harms"`, "100"), 3000, false},
		"two free refusals":       {twice(`"cyber"`, `"cyber"`), 0, false},
		"billed, then free":       {twice(`"bio"`, `"cyber"`), 2000, false},
		"free, then billed":       {twice(`"cyber"`, `"bio"`), 1000, false},
		"free, then new":          {twice(`"cyber"`, `"new"`), 1000, true},
		"an empty answer":         {`{"model":"m","stop_reason":"end_turn","stop_details":null,` + noOutput + `}}`, 2000, false},
		"the same names in input": {`{"model":"m","content":[{"input":{` + details(`"cyber"`) + `}}],` + noOutput + `}}`, 2000, false},
	} {
		m := quoted(optionPrices, postMessages, strings.NewReader(`{"model":"m"}`))
		m.Respond(200, nil)
		m.Feed([]byte(x.response), true)
		if c := m.Charge(true); c.Nano != x.millionths*1000 || c.Estimated != x.estimated {
			t.Errorf("%s: got %+v, want %d millionths, estimated: %t", name, c, x.millionths, x.estimated)
		}
	}
}

func TestSecondsOfAudioHaveAPrice(t *testing.T) {
	charge := func(model, response string) Charge {
		form := "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\n" + model + "\r\n--b--"
		m := New(optionPrices, "POST", []string{"v1", "audio", "transcriptions"}, testNow)
		m.ReadRequest(strings.NewReader(form), "multipart/form-data; boundary=b", 960_000)
		m.Respond(200, http.Header{})
		m.Feed([]byte(response), true)
		return m.Charge(true)
	}
	const timed = `{"text":"hello","usage":{"type":"duration","seconds":90.5}}`
	if c := charge("listener", timed); c.Nano != 9_050_000 || c.Estimated || c.Unpriced {
		t.Errorf("90.5 s: got %+v, want exactly 0.00905", c)
	}
	if c := charge("listener", "hello"); c.Nano != 6_000_000 || !c.Estimated {
		t.Errorf("a response without usage: got %+v, want an estimate of 0.006 for a minute's upload", c)
	}
	if c := charge("m", timed); c.Nano == 0 || !c.Estimated {
		t.Errorf("a price without seconds: got %+v, want an estimate", c)
	}
}
