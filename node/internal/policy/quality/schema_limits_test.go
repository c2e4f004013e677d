package quality

import (
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestCostlySchemasAreRefused(t *testing.T) {
	nested := func(n int) string { return strings.Repeat(`{"not":`, n) + "true" + strings.Repeat("}", n) }
	for schema, want := range map[string]string{nested(maxSchemaDepth + 1): "levels deep", nested(20_000): "too deep", `{"multipleOf":1e9999999}`: "exponent",
		`{"title":"` + strings.Repeat("x", 1<<16) + `"}`: "65536"} {
		if _, err := NewReplay([]byte(`{"schema":` + schema + `}`)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.30s: %v, want %s", schema, err, want)
		}
	}
	if err := checkSchemaCost([]byte(nested(maxSchemaDepth))); err != nil {
		t.Error(err)
	}
}

// Every keyword is charged: ordinary results fit, and no schema can do much more work than the limit allows.
func TestSchemaWork(t *testing.T) {
	if testing.Short() {
		t.Skip("validates schemas up to their work limit")
	}
	list := func(n int, item func(i int) string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = item(i)
		}
		return "[" + strings.Join(items, ",") + "]"
	}
	times := func(n int, s string) string { return list(n, func(int) string { return s }) }
	text := `"` + strings.Repeat("a", 500_000) + `"`
	for _, x := range []struct{ schema, result, want string }{
		{`{"items":{"enum":` + list(250, strconv.Itoa) + `}}`, times(30_000, "249.0"), ""},
		{`{"items":{"type":"integer","minimum":0,"maximum":9}}`, times(400_000, "7"), ""},
		{`{"uniqueItems":true}`, list(100_000, strconv.Itoa), ""},
		{`{"uniqueItems":true}`, `[{"a":[1,"x"],"b":0},2,{"b":-0.0,"a":[1.0,"x"]}]`, "items at 0 and 2 are equal"},
		{`{"uniqueItems":true}`, `[12345678901234567890123,12345678901234567890124,["a","b"],["ab"],"1",1]`, ""},
		{`{"enum":[1e2,{"a":[0.10]},12345678901234567890123]}`, `{"a":[0.1]}`, ""},
		{`{"const":12345678901234567890123}`, `12345678901234567890124`, "value must be"},
		{`{"enum":["a",null]}`, `"b"`, "value must be one of"},
		{`{"type":["integer","null"]}`, `1.5`, "got number, want null or integer"},
		{`{"exclusiveMaximum":9007199254740993}`, `9007199254740992`, ""},
		{`{"exclusiveMinimum":0.1}`, `0.1`, "exclusiveMinimum"},
		{`{"not":{"type":"integer"}}`, `2.0`, "not"},
		{`{"$schema":"http://json-schema.org/draft-07/schema#","format":"email","enum":["x"]}`, `"x"`, "email"},
		{`{"pattern":"^(?!test)[a-z]+\\u0020?$"}`, text, ""},
		{`{"pattern":"^(?!test)[a-z]+$"}`, `"testing"`, "does not match"},
		{`{"patternProperties":{"^(?!x-)":false}}`, `{"x-a":1}`, ""},
		{`{"not":{"pattern":"(?=.*b)"}}`, text, "steps"},
		{`{"allOf":` + times(1000, `{"uniqueItems":true}`) + `}`, list(50_000, strconv.Itoa), "steps"},
		{`{"allOf":` + times(1000, `{"minLength":1}`) + `}`, text, "steps"},
		{`{"anyOf":` + times(1000, `{"const":[1]}`) + `}`, times(50_000, "1"), "steps"},
	} {
		c, err := Compile(api.Gate{Schema: []byte(x.schema)})
		if err != nil {
			t.Errorf("%.60s: %v", x.schema, err)
		} else if got := c.Failures(nil, []byte(x.result)); !strings.Contains(got, x.want) || x.want == "" && got != "" {
			t.Errorf("%.60s: %.200s; want %q", x.schema, got, x.want)
		}
	}
}

// BenchmarkSchemaLimit measures validations of large results, and one that runs into the limit.
func BenchmarkSchemaLimit(b *testing.B) {
	numbers := make([]string, 30_000)
	for i := range numbers {
		numbers[i] = strconv.Itoa(i)
	}
	for name, x := range map[string][2]string{
		"enum":   {`{"items":{"enum":[` + strings.Join(numbers[:250], ",") + `]}}`, "[" + strings.Repeat("249,", 30_000) + "1]"},
		"unique": {`{"uniqueItems":true}`, "[" + strings.Join(numbers, ",") + "]"},
		"limit":  {`{"allOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}`, strings.Repeat("[", 40) + strings.Repeat("]", 40)},
	} {
		c, err := Compile(api.Gate{Schema: []byte(x[0])})
		if err != nil {
			b.Fatal(err)
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				c.Failures(nil, []byte(x[1]))
			}
		})
	}
}

func TestMismatchesTakeBoundedMemory(t *testing.T) {
	ones := "[" + strings.Repeat("1,", 20_000) + "1]"
	deep := func(n int, v string) string { return strings.Repeat("[", n) + v + strings.Repeat("]", n) }
	for _, x := range []struct{ schema, result, want string }{
		{`{"items":{"enum":["` + strings.Repeat("x", 1000) + `"]}}`, ones, "and more"},
		{`{"type":"array","items":{"$ref":"#"}}`, deep(5000, ones), "steps"},
		{`{"items":{"$ref":"#"},"anyOf":[true` + strings.Repeat(",false", 200) + `]}`, ones, "steps"},
	} {
		j, err := compile(&api.Gate{Schema: []byte(x.schema)})
		if err != nil {
			t.Fatal(err)
		}
		if got := j.failures(nil, []byte(x.result)); len(got) > 100<<10 || !strings.Contains(got, x.want) {
			t.Errorf("%.40s: %d bytes: %.100s", x.schema, len(got), got)
		}
	}
}
