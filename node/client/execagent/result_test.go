package execagent

import "testing"

// Command output is decoded from the encoding that its platform uses.
func TestResultEncodings(t *testing.T) {
	for in, want := range map[string]string{
		"":                                "",
		"{\"status\": \"ok\"}\r\n":        `{"status": "ok"}`,
		"\uFEFF{\"status\": \"ok\"}\r\n":  `{"status": "ok"}`,
		"\xff\xfe{\x00}\x00\r\x00\n\x00":  `{}`,
		"\uFEFFdone\n":                    `"done"`,
		"\uFEFF":                          "",
		"{\"file\": \"Gr\xf6\xdfe.txt\"}": "{\"file\": \"Gr\xf6\xdfe.txt\"}", // a node rejects it and gives the byte offset
		"Gr\xf6\xdfe":                     `"Gr\ufffd\ufffde"`,
	} {
		if got := string(result([]byte(in))); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}
