package metering

import (
	"fmt"
	"strings"
	"testing"
)

func TestGroundingIsChargedItsListFee(t *testing.T) {
	cost := func(model, members string) uint64 {
		m := quoted(NewPrices(Settings{Preset: "google", API: "google"}), "POST /v1beta/models/"+model+":generateContent", strings.NewReader("{}"))
		m.Respond(200, nil)
		m.Feed([]byte(`{`+members+`"usageMetadata":{"promptTokenCount":10,"candidatesTokenCount":100}}`), true)
		return m.Charge(true).Nano
	}
	grounded := func(queries string) string {
		return `"candidates":[{"groundingMetadata":{"webSearchQueries":[` + queries + `]}}],`
	}
	many := `""`
	for i := range maxQueries + 1 {
		many += fmt.Sprintf(`,"%d"`, i)
	}
	for _, x := range []struct {
		model, members string
		fee            uint64
	}{
		{"gemini-2.5-flash", grounded(`"a","b"`), 35e6},
		{"gemini-2.5-flash", grounded(""), 0},
		{"gemini-3.5-flash", grounded(`"a","","b","a"`), 28e6},
		{"gemini-3.5-flash", grounded(many), maxQueries * 14e6},
		{"gemini-3.5-flash", `"outputs":[{"arguments":{"queries":["a","b"]},"type":"google_search_call"}],`, 28e6},
		{"gemini-3.5-flash", `"outputs":[{"arguments":{"queries":["a"]},"type":"function_call"}],`, 0},
	} {
		if got := cost(x.model, x.members) - cost(x.model, ""); got != x.fee {
			t.Errorf("%s %.100s: the fee is %d, want %d", x.model, x.members, got, x.fee)
		}
	}
}
