package metering

import (
	"strings"
	"testing"
)

func TestCheckModels(t *testing.T) {
	field := func(model string) string {
		return "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\n" + model + "\r\n"
	}
	for _, x := range []struct {
		call, body string
		allowed    bool
	}{
		{postChat, `{"model":"m","messages":[{"input":{"model":"a car"}}],"metadata":{"model":"x"}}`, true},
		{postChat, `{"model":"m-2025-08-07"}`, true},
		{postChat, `{"model":"small-1","models":["m"]}`, true},
		{postChat, `{"model":"m-pro"}`, false},
		{postChat, `{"model":"x","model":"m"}`, false},
		{postChat, `{"model":"m","Model":"x"}`, false},
		{postChat, `{"Model":"m"}`, false},
		{postChat, `{"model":"small-1,x"}`, false},
		{postChat, `{"model":"m","models":["x"]}`, false},
		{postChat, `{"model":"m","fallbacks":[{"model":"x"}]}`, false},
		{postChat, `{"model":"m","tools":[{"model":"x"}]}`, false},
		{postChat, `{"model":"m",`, false},
		{postChat, `{}{"model":"m"}`, false},
		{postChat, `{}`, false},
		{postGemini, `{}`, true},
		{"POST /v1beta/models/x:generateContent", `{"model":"m"}`, false},
		{"POST /openai/deployments/x/chat/completions", `{"model":"m"}`, false},
		{"POST /v1/messages/batches", `{"requests":[{"params":{"model":"m"}}]}`, true},
		{"POST /v1/messages/batches", `{"requests":[{"params":{"model":"m"}},{"params":{"model":"x"}}]}`, false},
		{"POST /v1/batches", `{"model":"m","input_file_id":"f"}`, false},
		{"POST /v1/audio/transcriptions", field("m") + "--b--", true},
		{"POST /v1/audio/transcriptions", field("m") + field("x") + "--b--", false},
		{"POST /v1/novel", `{"model":"m"}`, false},
		{"GET /v1/models", "", true},
		{"POST /v1/conversations", `{"model":"m"}`, false},
		{"GET /v1/conversations/c", "", true},
		{"POST /v1/files", `{"model":"m"}`, false},
		{"PUT /v1/files/f", "text", false},
		{"DELETE /v1/files/f", "", true},
		{"POST /v1/batches/b/cancel", "", true},
		{"POST /v1beta/batches/b:cancel", "{}", true},
		{"POST /v1/moderations", `{"input":"text"}`, false},
		{"POST /v1/messages/count_tokens", `{"model":"m"}`, true},
		{"POST /v1/messages/count_tokens", `{"model":"x"}`, false},
		{"POST /v1beta/models/m:countTokens", `{}`, true},
		{"POST /v1beta/models/m:countTokens", `{"generateContentRequest":{"model":"x"}}`, false},
		{"POST /api/create/", `{"model":"m","from":"x"}`, false},
		{"POST /api/copy", `{"model":"m","source":"x","destination":"m"}`, false},
	} {
		m := quoted(testPrices, x.call, strings.NewReader(x.body))
		if err := m.CheckModels([]string{"m", "small-*"}, nil, strings.NewReader(x.body), "multipart/form-data; boundary=b"); (err == nil) != x.allowed {
			t.Errorf("%s %s: got %v, want allowed = %t", x.call, x.body, err, x.allowed)
		}
	}
}
