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
