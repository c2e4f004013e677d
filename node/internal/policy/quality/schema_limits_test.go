package quality

import (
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
