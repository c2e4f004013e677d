package execagent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVersionOfCommand(t *testing.T) {
	project := func(changes map[string]string) string {
		dir := t.TempDir()
		for name, text := range map[string]string{"agent.sh": "echo 1", "plain": "echo 1", "tool": "#!/bin/sh\n", "log.txt": "", "lib/a.txt": "a", "lib/.cache": ""} {
			path := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text+changes[name]), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	versionIn := func(dir, command string) string {
		v, err := newVersion(&Config{Command: strings.Split(strings.ReplaceAll(command, "DIR", dir), "|"), Sources: []string{dir + "/lib"}})
		if err != nil {
			t.Fatal(err)
		}
		return v.String()
	}
	base, seen := project(nil), map[string]string{}
	for command, code := range map[string]string{
		"sh|DIR/agent.sh": "agent.sh", "sh|-e|DIR/plain": "plain", "DIR/tool": "tool", "env|A=1|sh|DIR/plain": "plain", "env|DIR/tool": "tool",
		"sh|-c|cat >/dev/null; sh 'DIR/plain' >&2": "plain", "cat|--script=DIR/agent.sh": "agent.sh", "cat": "lib/a.txt", "cat|a|b": "lib/a.txt", "cat|ab": "lib/a.txt",
	} {
		version := versionIn(base, command)
		if other, ok := seen[version]; ok {
			t.Errorf("%s has the version of %s", command, other)
		}
		seen[version] = command
		if versionIn(project(map[string]string{"lib/.cache": "x"}), command) != version {
			t.Errorf("%s has another version in another directory", command)
		}
		if versionIn(project(map[string]string{code: "#"}), command) == version {
			t.Errorf("%s keeps its version after %s changed", command, code)
		}
	}
	before := versionIn(base, "tee|DIR/log.txt")
	if err := os.WriteFile(base+"/log.txt", []byte("output"), 0o644); err != nil || versionIn(base, "tee|DIR/log.txt") != before {
		t.Errorf("writing to a data file changed the version: %v", err)
	}
	if _, err := newVersion(&Config{Command: []string{"cat"}, Sources: []string{base + "/missing"}}); err == nil {
		t.Error("a missing source was accepted")
	}
}
