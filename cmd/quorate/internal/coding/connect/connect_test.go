package connect

import (
	"encoding/xml"
	"fmt"
	"strings"
	"testing"
)

func TestUnitFilesEscapeArguments(t *testing.T) {
	command := []string{"/opt/100% mine/quorate", "start", "--data-dir", "/srv/a&b/$x"}
	if unit := systemdUnit(command); !strings.Contains(unit, "\nExecStart=\"/opt/100%% mine/quorate\" start --data-dir /srv/a&b/$$x\n") {
		t.Error(unit)
	}
	var plist struct {
		Words []string `xml:"dict>array>string"`
	}
	if err := xml.Unmarshal([]byte(launchdAgent("quorate", command)), &plist); err != nil || strings.Join(plist.Words, "|") != strings.Join(command, "|") {
		t.Errorf("%q, %v", plist.Words, err)
	}
}

func TestPersonalNodeAddr(t *testing.T) {
	for addr, want := range map[string]string{"http://127.0.0.1:7700": "127.0.0.1:7700", "http://localhost:1": "localhost:1", "https://127.0.0.1:7700": "", "http://10.0.0.1:7700": "", "unix:/x": "", "http://[::1]:9": "[::1]:9"} {
		if got := personalNodeAddr([]string{addr}); got != want {
			t.Errorf("%s: %q, want %q", addr, got, want)
		}
	}
	if personalNodeAddr([]string{"http://127.0.0.1:1", "http://127.0.0.1:2"}) != "" {
		t.Error("two addresses were treated as a personal node")
	}
}

func TestGitHookLinesMatchEveryRelease(t *testing.T) {
	const released = "# quorate: files that somebody else has reserved\nquorate hook commit\n# quorate: end\n"
	for _, installed := range []string{released, fmt.Sprintf(gitHook, "quorate")} {
		if got := gitHookLines.ReplaceAllString("#!/bin/sh\n"+installed+"make lint\n", ""); got != "#!/bin/sh\nmake lint\n" {
			t.Errorf("removing %q left %q", installed, got)
		}
	}
}
