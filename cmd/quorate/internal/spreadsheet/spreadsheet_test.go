package spreadsheet

import (
	"encoding/csv"
	"strings"
	"testing"
)

func TestText(t *testing.T) {
	for _, s := range []string{"=1+1", "+cmd", "-2", "@SUM(A1)", "\t=1", " =1", "\u00a0=1", "＝1", "'x", "#N/A", "007", "1e5", "1-2", "12345678901234567890", "3/4", "10:30 pm", "$5", "(5)", "50%",
		"2026-01-02", "mar-1", "SEPT2", "1-dec", "TRUE", "false"} {
		if got := Text(s); got != "'"+s {
			t.Errorf("%q is not escaped: %q", s, got)
		}
	}
	for _, s := range []string{"", "gpt-5", "4o-mini", "a=1", "marketing", "decoder-agent-1", "t0001", "größe", "truthy"} {
		if got := Text(s); got != s {
			t.Errorf("%q is changed to %q", s, got)
		}
	}
}

func TestWrite(t *testing.T) {
	for cell, want := range map[string]string{"a": "a,b\r\n", `a"b,`: `"a""b,",b` + "\r\n", "a\nb": "\"a\nb\",b\r\n", "a;=1": "\"a;=1\",b\r\n", "é": "\uFEFFé,b\r\n"} {
		var out strings.Builder
		if err := Write(&out, [][]string{{cell, "b"}}); err != nil || out.String() != want {
			t.Errorf("%q: got %q, %v", cell, out.String(), err)
		}
		if row, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(out.String(), "\uFEFF"))).Read(); err != nil || row[0] != cell {
			t.Errorf("%q is read back as %q, %v", cell, row, err)
		}
	}
}
