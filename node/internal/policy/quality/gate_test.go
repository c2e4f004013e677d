package quality

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// orderSchema is a schema of realistic size.
const orderSchema = `{"type":"object","required":["url","tests","files"],"additionalProperties":false,"properties":{
	"url":{"type":"string","pattern":"^https://"},"tests":{"type":"integer","minimum":1},"summary":{"type":"string","maxLength":2000},
	"files":{"type":"array","minItems":1,"items":{"type":"object","required":["path"],"properties":{"path":{"type":"string"},"lines":{"type":"integer"}}}}}}`

const order = `{"url":"https://git.example/42","tests":12,"summary":"All of it.","files":[{"path":"a.go","lines":10},{"path":"b.go","lines":200},{"path":"c.go"}]}`

func gate(t testing.TB, g api.Gate) *compiledGate {
	t.Helper()
	j, err := compile(&g)
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func TestGateFailureReasons(t *testing.T) {
	for _, c := range []struct{ schema, expression, input, result, want string }{
		{schema: orderSchema, result: order},
		{schema: orderSchema, result: `{"url":"http://x","tests":0}`, want: "missing property 'files'"},
		{schema: orderSchema, want: "got null, want object"},
		{schema: `{"$ref":"#/$defs/a","$defs":{"a":{"type":"string"}}}`, result: `"x"`},
		{schema: `false`, result: `1`, want: "false schema"},
		{expression: `result.tests > input.tests && size(result.files) == 3`, input: `{"tests":11}`, result: order},
		{expression: `result.tests > input.tests`, result: order, want: "result.tests > input.tests: "},
		{expression: `result.tests * 2 == 24 && result.tests % 5 == 2 && 1.5 < double(result.tests)`, result: order},
		{schema: `{"type":"integer"}`, result: `12345678901234567890123`},
		{schema: `{"type":"number","maximum":10}`, result: `1e400`, want: "maximum"},
		{expression: `result.ok`, result: `{"ok":false,"ok":true}`, want: duplicateKey},
		{schema: `true`, result: `[{"a":{"k":1,"\u006b":2}}]`, want: duplicateKey},
		{schema: `true`, result: `[{"k":"\":"},{"k":{"k":1}}]`},
		{expression: `!(double(result) > 5)`, result: `"NaN"`, want: "not finite"},
		{expression: `result.none`, result: order, want: "no such key: none"},
		{expression: `result`, result: `3`, want: "not a boolean"},
		{expression: `result.all(x, result.all(y, result.all(z, x <= y + z)))`, result: "[" + strings.Repeat("1,", 1000) + "1]", want: "cost limit"},
		{schema: `{"type":"string"}`, expression: "result == 4", result: "3", want: "want string; result == 4 is false"},
	} {
		j := gate(t, api.Gate{Schema: json.RawMessage(c.schema), Expression: c.expression})
		if got := j.failures(json.RawMessage(c.input), json.RawMessage(c.result)); c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s %s of %.80s: %q, want %q", c.schema, c.expression, c.result, got, c.want)
		}
	}
}

// A schema with an external reference is rejected without fetching it.
func TestNothingIsFetched(t *testing.T) {
	for _, ref := range []string{"http://127.0.0.1:1/x", "file:///etc/hostname", "other.json", "https://json-schema.org/draft/none"} {
		if _, err := compile(&api.Gate{Schema: json.RawMessage(`{"$ref":"` + ref + `"}`)}); err == nil || !strings.Contains(err.Error(), "external reference") {
			t.Errorf("%s: %v", ref, err)
		}
	}
	if _, err := compile(&api.Gate{Schema: json.RawMessage(`{"type":"nothing"}`)}); err == nil {
		t.Error("no such type")
	}
}

// Exponential schemas stop at the limit. Here each level doubles the work.
func TestExponentialSchema(t *testing.T) {
	twice := `{"allOf":[{"properties":{"a":{"$ref":"#"}}},{"properties":{"a":{"$ref":"#"}}}]}`
	deep := strings.Repeat(`{"a":`, 60) + "1" + strings.Repeat("}", 60)
	j := gate(t, api.Gate{Schema: json.RawMessage(twice)})
	if got := j.failures(nil, json.RawMessage(deep)); got != errTooManySteps.Error() {
		t.Errorf("%q", got)
	}
	if got := j.failures(nil, json.RawMessage(`{"a":{"a":1}}`)); got != "" {
		t.Errorf("after it: %q", got)
	}
}

func BenchmarkSchema(b *testing.B) { judgeAll(b, api.Gate{Schema: json.RawMessage(orderSchema)}) }
func BenchmarkExpression(b *testing.B) {
	judgeAll(b, api.Gate{Expression: `result.tests > input.tests && result.files.all(f, f.path != "")`})
}

// judgeAll also reports CPU time, because wall time is unreliable on a busy machine.
func judgeAll(b *testing.B, g api.Gate) {
	j := gate(b, g)
	var before, after syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	defer func() {
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &after)
		took := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
		b.ReportMetric(float64(took)/float64(b.N)/1000, "cpu-µs/op")
	}()
	for b.Loop() {
		if w := j.failures(json.RawMessage(`{"tests":11}`), json.RawMessage(order)); w != "" {
			b.Fatal(w)
		}
	}
}
