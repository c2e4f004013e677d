//go:build unix

package driver

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestACPPermissions(t *testing.T) {
	const (
		always = `{"optionId":"always","name":"","kind":"allow_always"},{"optionId":"never","name":"","kind":"reject_always"}`
		all    = always + `,{"optionId":"once","name":"","kind":"allow_once"},{"optionId":"no","name":"","kind":"reject_once"}`
	)
	for _, c := range []struct {
		call, options string
		review        bool
		want          string
	}{
		{`"kind":"edit","locations":[{"path":"src/a"}]`, all, false, "once"},
		{`"status":"pending"`, all, false, "once"}, // described by the earlier update
		{`"kind":"execute"`, all, false, "once"},
		{`"kind":"read"`, all, true, "once"},
		{`"kind":"edit","locations":[{"path":"src/a"}]`, all, true, "no"},
		{`"kind":"execute"`, all, true, "no"},
		{`"kind":"edit","locations":[{"path":"a"}],"content":[{"type":"diff","path":"../b","newText":""}]`, all, false, "no"},
		{`"kind":"move","rawInput":{"source":"a","destination":"/b"}`, all, false, "no"},
		{`"toolCallId":"2","kind":"delete"`, all, false, "no"},
		{`"toolCallId":"2"`, all, false, "no"},
		{`"kind":"fetch"`, all, false, "no"},
		{`"kind":"other"`, all, false, "no"},
		{`"kind":"switch_mode"`, all, false, "no"},
		{`"kind":"execute"`, always, false, "cancelled"},
	} {
		dir, activity := t.TempDir(), ""
		out := mockAgent(t, `begin; up tool_call '"toolCallId":"1","title":"t","kind":"edit","status":"pending","locations":[{"path":"x"}]'
			echo '{"id":0,"method":"session/request_permission","params":{"sessionId":"s1","options":[`+c.options+`],"toolCall":{"toolCallId":"1",`+c.call+`}}}'
			get; end`).Run(t.Context(), Turn{Dir: dir, Review: c.review, Observe: func(e Event) { activity += e.Activity }})
		allowed := c.want == "once"
		if got := receivedBy(t, dir); out.Status != Finished || !strings.Contains(got, `"`+c.want+`"`) || allowed != (len(out.Denied) == 0) || allowed != (activity != "") {
			t.Errorf("%s (review: %v): got %+v, activity %q, and sent %s", c.call, c.review, out, activity, finalLine(got))
		}
	}
}

func TestInsideWorktreeResolvesLinks(t *testing.T) {
	top := t.TempDir()
	for _, dir := range []string{"tree/src/deep", "tree2", "outside/sub"} {
		if err := os.MkdirAll(filepath.Join(top, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for link, target := range map[string]string{"alias": "tree", "tree/lib": "src/deep", "tree/out": "../outside/sub", "tree/dangling": "../outside/new"} {
		if err := os.Symlink(target, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]bool{
		"new/dir/a": true, "lib/a": true, top + "/tree/a": true, top + "/alias/a": true, ".gitignore": true,
		"": false, ".": false, "../tree2/a": false, "out/a": false, "out/../a": false, "lib/../../a": false, "dangling": false, "dangling/a": false,
		"new/../out/a": false, ".git": false, "src/.GIT/config": false, "~/a": false, "file:///a": false,
	} {
		if got := insideWorktree(filepath.Join(top, "alias"), path); got != want {
			t.Errorf("%q: got %v", path, got)
		}
	}
}
