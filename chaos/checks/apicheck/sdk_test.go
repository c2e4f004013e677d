package apicheck

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

// An sdk is the client code in one language, with the script that prints its interface.
type sdk struct {
	dir                 string // relative to the root of a source tree
	interpreter, script string
	needs               []string // a command that succeeds if the script can run
}

var (
	python     = sdk{"node/client/python", "python3", "testdata/python_api.py", []string{"python3", "-c", "import tomllib"}}
	typescript = sdk{"node/client/typescript", "node", "testdata/typescript_api.mjs",
		[]string{"node", "--check", "../../../node/client/typescript/quorate/node_modules/typescript/bin/tsc"}}
)

// sdkAPI holds the public names, members and package exports of an SDK, by their qualified names.
type sdkAPI map[string]struct {
	Kind       string
	RequiredBy string        // the item whose callers must supply this one
	Signatures [][]parameter // one for each overload
}

// A parameter that takes the remaining arguments has a name that starts with "*".
type parameter struct {
	Name                          string
	Optional, Positional, Keyword bool
}

// TestReleasedSDKsAreCompatible compares the SDKs with the source of the latest release, which has the
// interfaces of the earlier ones.
func TestReleasedSDKsAreCompatible(t *testing.T) {
	t.Parallel()
	latest := releases.All[len(releases.All)-1]
	source := latest.Source(t)
	for _, s := range []sdk{python, typescript} {
		t.Run(filepath.Base(s.dir), func(t *testing.T) {
			for _, message := range sdkBreaks(s.load(t, source), s.load(t, "../../..")) {
				t.Errorf("incompatible with release %s: %s", latest.Commit, message)
			}
		})
	}
}

func (s sdk) load(t *testing.T, root string) (api sdkAPI) {
	t.Helper()
	if err := exec.Command(s.needs[0], s.needs[1:]...).Run(); err != nil {
		t.Skipf("needs Python 3.11, Node.js and npm ci in node/client/typescript/quorate: %q: %v", s.needs, err)
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), s.interpreter, s.script, filepath.Join(root, s.dir))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &api)
	}
	if err != nil || len(api) == 0 {
		t.Fatalf("%q found %d items: %v\n%s", cmd.Args, len(api), err, &stderr)
	}
	return api
}

// sdkBreaks returns the changes from old to now that can break a program.
func sdkBreaks(old, now sdkAPI) (messages []string) {
	for name, was := range old {
		is, found := now[name]
		if !found {
			messages = append(messages, name+": removed")
			continue
		}
		if is.Kind != was.Kind {
			messages = append(messages, fmt.Sprintf("%s: changed from %s to %s", name, was.Kind, is.Kind))
		}
		for _, signature := range was.Signatures {
			compatible := func(overload []parameter) bool { return accepts(overload, signature, was.Kind == "callback") }
			if !slices.ContainsFunc(is.Signatures, compatible) {
				messages = append(messages, fmt.Sprintf("%s: parameters changed from %+v to %+v", name, signature, is.Signatures))
			}
		}
	}
	for name, is := range now {
		_, released := old[is.RequiredBy]
		if released && old[name].RequiredBy == "" {
			messages = append(messages, name+": newly required")
		}
	}
	slices.Sort(messages)
	return messages
}

// accepts reports whether a function accepts every call that its old signature accepted. A callback
// may receive any additional arguments.
func accepts(now, old []parameter, callback bool) bool {
	for position, was := range old {
		i := slices.IndexFunc(now, func(p parameter) bool { return p.Name == was.Name })
		if i < 0 || was.Positional && (i != position || !now[i].Positional) {
			return false
		}
		if was.Keyword && !now[i].Keyword || was.Optional && !now[i].Optional {
			return false
		}
	}
	return callback || !slices.ContainsFunc(now, func(is parameter) bool {
		return !is.Optional && !slices.ContainsFunc(old, func(was parameter) bool { return was.Name == is.Name })
	})
}

// An edit replaces text in a file of an SDK. It breaks the item that is named, or none.
type edit struct{ file, from, to, breaks string }

func TestPythonBreaksAreFound(t *testing.T) {
	t.Parallel()
	python.checkEdits(t, []edit{
		{"quorate/__init__.py", `    "Verdict",`, "", "quorate.Verdict"},
		{"quorate/_task.py", "def status(", "def state(", "quorate.Handle.status"},
		{"quorate/_task.py", "def logs(", "async def logs(", "quorate.Handle.logs"},
		{"quorate/_task.py", `def cancel(self, reason: str = "")`, "def cancel(self, reason: str)", "quorate.Handle.cancel"},
		{"quorate/_task.py", "def answer(self, name: str, value: object)", "def answer(self, value: object, name: str)", "quorate.Handle.answer"},
		{"quorate/_task.py", "def file(self, name: str)", "def file(self, path: str)", "quorate.Handle.file"},
		{"quorate/_task.py", "def stream(self, ", "def stream(self, *, ", "quorate.Handle.stream"},
		{"quorate/_task.py", "def steps(self)", "def steps(self, after: int)", "quorate.Handle.steps"},
		{"quorate/_task.py", "def logs_async(self)", "def logs_async(self, after: int = 0)", ""},
		{"quorate/openai_agents.py", `, "run_streamed"]`, "]", "quorate.openai_agents.run_streamed"},
		{"quorate_worker.py", "def stop(", "def halt(", "quorate_worker.Worker.stop"},
	})
}

func TestTypeScriptBreaksAreFound(t *testing.T) {
	t.Parallel()
	typescript.checkEdits(t, []edit{
		{"quorate/package.json", `"./ai"`, `"./vercel"`, "quorate/ai"},
		{"quorate/src/index.ts", "App, currentContext", "App", "quorate.currentContext"},
		{"quorate/src/step-types.ts", `"open" | "done"`, `"done"`, `type quorate.Step.state "open"`},
		{"quorate/src/step-types.ts", "sleep(name: string, time: Duration | Date)", "sleep(time: Duration | Date, name: string)", "type quorate.Context.sleep()"},
		{"quorate/src/step-types.ts", "interface StepOptions {", "interface StepOptions { owner: string;", "type quorate.Context.step() options.owner"},
		{"quorate/src/types.ts", "interface Context extends Steps {", "interface Context extends Steps { readonly zone: string;", ""},
		{"src/worker.ts", "export class Worker", "class Worker", "quorate-worker.Worker"},
	})
}

// checkEdits applies the edits to the source of release 554ff1b, which cannot change. Each break must be
// reported, and no compatible edit may be.
func (s sdk) checkEdits(t *testing.T, edits []edit) {
	root := releases.Release{Commit: "554ff1b"}.Source(t)
	old := s.load(t, root)
	apply := func(breaking bool) []string {
		for _, e := range edits {
			if (e.breaks != "") != breaking {
				continue
			}
			path := filepath.Join(root, s.dir, e.file)
			b, err := os.ReadFile(path)
			if err != nil || !bytes.Contains(b, []byte(e.from)) {
				t.Fatalf("%+v does not apply: %v", e, err)
			}
			if err := os.WriteFile(path, bytes.ReplaceAll(b, []byte(e.from), []byte(e.to)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return sdkBreaks(old, s.load(t, root))
	}
	if got := apply(false); len(got) > 0 {
		t.Errorf("compatible edits were reported: %q", got)
	}
	got := apply(true)
	for _, e := range edits {
		if e.breaks != "" && !slices.ContainsFunc(got, func(message string) bool { return strings.HasPrefix(message, e.breaks+": ") }) {
			t.Errorf("%+v was not reported", e)
		}
	}
}
