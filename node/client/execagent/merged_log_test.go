//go:build unix

package execagent

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestMergedLogKeepsStandardErrorReadable(t *testing.T) {
	line := strings.Repeat("x", maxPartialLineBytes)
	full := strings.Repeat("y\n", api.MaxLogBytes/2)
	for _, c := range []struct{ name, before, stderr, after, want string }{
		{name: "silence"},
		{"split line", "one\ntw", "warning\n", "o\nend", "one\nwarning\ntwo\nend"},
		{"longest line", line, "warning\n", "", "warning\n" + line},
		{"longer line", line + "x", "warning\n", "", line + "xwarning\n"},
		{"large result", "", "warning\n", full, "warning\n" + full + repeatedStderrHeading + "warning\n"},
		{"late warning", full, "warning\n", "", full + "warning\n"},
		{"small result", "", full, "1\n", full + "1\n"},
		{"both large", "", full, full, full + full + repeatedStderrHeading + full[:reservedStderrBytes]},
	} {
		var log strings.Builder
		m := newMergedLog(&log)
		m.writeStdout([]byte(c.before))
		m.writeStderr([]byte(c.stderr))
		m.writeStdout([]byte(c.after))
		m.finish()
		if got := log.String(); got != c.want {
			t.Errorf("%s: logged %d bytes, %.40q; want %d bytes, %.40q", c.name, len(got), got, len(c.want), c.want)
		}
	}
}
