package settings

import (
	"encoding/json"
	"strings"
	"testing"
)

// texts are settings files in a variety of styles.
var texts = []string{
	"{}\n",
	"{\n}\n",
	`{"a": 1, "list": ["x"]}`,
	`{"a": 1, "list": ["x",],}`,
	"{\n  \"a\": 1\n}\n",
	"{\n    \"a\": 1, // one\n    \"list\": [\n        \"x\" // why\n    ]\n    /* the end */\n}\n",
	"// mine\n{\n\t\"hooks\": {\n\t\t\"PreToolUse\": [\n\t\t\t{\"matcher\": \"Bash\", \"hooks\": []},\n\t\t],\n\t},\n}\n",
	"{\r\n  \"hooks\": {\"PreToolUse\": [{\"k\": \"\\\"}\"}]}\r\n}\r\n",
}

// TestPutAndDrop checks that Put is idempotent, that Drop reverses it, and that other content is
// preserved.
func TestPutAndDrop(t *testing.T) {
	const server, hook = `{"command":"quorate","args":["local","--mcp"]}`, `{"hooks":[{"type":"command","command":"quorate hook"}]}`
	for _, text := range texts {
		out, err := Put([]byte(text), []string{"mcpServers", "quorate"}, server)
		if err == nil {
			out, err = Put(out, []string{"mcpServers", "quorate"}, server) // must be idempotent
		}
		if err == nil {
			out, err = Add(out, []string{"hooks", "PreToolUse"}, hook)
		}
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		v, err := parse(out)
		if err != nil || strings.Count(string(out), `"mcpServers"`) != 1 {
			t.Errorf("%s became\n%s\n%v", text, out, err)
			continue
		}
		_, servers := v.member("mcpServers")
		_, ours := servers.member("quorate")
		if !json.Valid(out[ours.start:ours.end]) {
			t.Errorf("%s: %s", text, out[ours.start:ours.end])
		}
		for _, word := range strings.Fields(text) {
			if !strings.Contains(string(out), strings.Trim(word, "{}[],")) {
				t.Errorf("%s lost %s:\n%s", text, word, out)
			}
		}
		if out, err = Drop(out, []string{"hooks", "PreToolUse"}, "quorate hook"); err == nil {
			out, err = Drop(out, []string{"mcpServers", "quorate"}, "")
		}
		if err != nil || squeezed(string(out)) != squeezed(text) {
			t.Errorf("%s came back as\n%s\n%v", text, out, err)
		}
	}
}

// squeezed removes whitespace and trailing commas.
func squeezed(s string) string {
	s = strings.Join(strings.Fields(s), "")
	return strings.NewReplacer(",}", "}", ",]", "]").Replace(s)
}

func TestLayout(t *testing.T) {
	out, err := Add([]byte("{\n    \"a\": 1 // one\n}\n"), []string{"hooks", "Stop"}, `{"command":"x"}`)
	const want = "{\n    \"a\": 1, // one\n    \"hooks\": {\n        \"Stop\": [\n            {\n                \"command\": \"x\"\n            }\n        ]\n    }\n}\n"
	if err != nil || string(out) != want {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestUnreadIsRefused(t *testing.T) {
	for _, text := range []string{"[]", "{", `{"a" 1}`, `{"a":1 "b":2}`, "{'a':1}", "{} x", `{"a":}`, "{/*", strings.Repeat(`{"a":`, 200), `{"hooks":3}`, `{"hooks":{"x":{}}}`} {
		if out, err := Add([]byte(text), []string{"hooks", "x"}, "1"); err == nil {
			t.Errorf("%s became %s", text, out)
		}
	}
}

func TestTable(t *testing.T) {
	const lines = "command = \"quorate\"\nargs = [\"local\", \"--mcp\"]\n"
	for _, text := range []string{
		"", "model = \"x\" # mine\n", "model = \"x\"", "[mcp_servers.other]\nurl = \"u\"\n\n[features]\nhooks = true\n",
	} {
		out, err := PutTable([]byte(text), "mcp_servers.quorate", lines)
		if err == nil {
			out, err = PutTable(out, "mcp_servers.quorate", lines)
		}
		if err != nil || strings.Count(string(out), "[mcp_servers.quorate]") != 1 || !strings.HasPrefix(string(out), text) {
			t.Errorf("%q became %q: %v", text, out, err)
		}
		more := string(out) + "\n[mcp_servers.quorate.tools.status]\napproval_mode = \"auto\"\n\n# new\n[tui]\nx = 1\n"
		if out, err = DropTable(out, "mcp_servers.quorate"); err != nil || strings.TrimSpace(string(out)) != strings.TrimSpace(text) {
			t.Errorf("%q came back as %q: %v", text, out, err)
		}
		if out, err = DropTable([]byte(more), "mcp_servers.quorate"); err != nil || strings.Contains(string(out), "quorate") || !strings.Contains(string(out), "# new\n[tui]") {
			t.Errorf("%q came back as %q: %v", more, out, err)
		}
	}
	for _, text := range []string{"a = ", "[a\n", "mcp_servers = { quorate = {} }\n", "mcp_servers.quorate.x = 1\n"} {
		if out, err := PutTable([]byte(text), "mcp_servers.quorate", lines); err == nil {
			t.Errorf("%q became %q", text, out)
		}
	}
}
