//go:build e2e

package e2etest_test

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

var shots = flag.String("shots", "", "keep screenshots of the console in this directory")

// browser controls Chromium through its debugging pipe.
type browser struct {
	t       testing.TB
	to      *os.File
	from    *bufio.Reader
	session string
	last    int
	said    []string // page errors, including Content Security Policy violations
}

func startBrowser(t testing.TB) *browser {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a browser")
	}
	program := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil && program == "" {
			program = path
		}
	}
	if program == "" {
		t.Skip("no Chromium is installed: apt-get install chromium") // optional tool
	}
	in, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	from, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(program, "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--ignore-certificate-errors", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-quic", "--disable-sync", "--hide-scrollbars", "--remote-debugging-pipe", "--user-data-dir="+t.TempDir(), "about:blank")
	c.ExtraFiles = []*os.File{in, out} // Chromium expects descriptors 3 and 4
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	in.Close()
	out.Close()
	b := &browser{t: t, to: to, from: bufio.NewReader(from)}
	t.Cleanup(func() { b.session = ""; b.call("Browser.close", nil); _ = c.Wait(); to.Close(); from.Close() })
	var made struct{ TargetID string }
	b.into(&made, "Target.createTarget", map[string]any{"url": "about:blank"})
	var attached struct{ SessionID string }
	b.into(&attached, "Target.attachToTarget", map[string]any{"targetId": made.TargetID, "flatten": true})
	b.session = attached.SessionID
	for _, part := range []string{"Page", "Runtime", "Log"} {
		b.call(part+".enable", nil)
	}
	return b
}

func (b *browser) call(method string, params any) json.RawMessage {
	b.last++
	m := map[string]any{"id": b.last, "method": method, "params": params}
	if params == nil {
		m["params"] = struct{}{}
	}
	if b.session != "" {
		m["sessionId"] = b.session
	}
	text, err := json.Marshal(m)
	if err != nil {
		b.t.Fatal(err)
	}
	if _, err := b.to.Write(append(text, 0)); err != nil {
		b.t.Fatal(err)
	}
	for {
		text, err := b.from.ReadBytes(0)
		if err != nil {
			b.t.Fatalf("%s: the browser is gone: %v", method, err)
		}
		var a struct {
			ID     int
			Method string
			Params json.RawMessage
			Result json.RawMessage
			Error  json.RawMessage
		}
		if err := json.Unmarshal(text[:len(text)-1], &a); err != nil {
			b.t.Fatal(err)
		}
		if a.Method == "Runtime.exceptionThrown" || a.Method == "Log.entryAdded" && strings.Contains(string(a.Params), `"level":"error"`) && !strings.Contains(string(a.Params), " 401 ") && !strings.Contains(string(a.Params), " 404 ") {
			b.said = append(b.said, string(a.Params))
		}
		if a.ID == b.last {
			if method == "Runtime.evaluate" && strings.Contains(string(a.Error), "target navigated") {
				return json.RawMessage("{}") // the page was replaced meanwhile; await polls the next one
			}
			if a.Error != nil {
				b.t.Fatalf("%s: %s", method, a.Error)
			}
			return a.Result
		}
	}
}

func (b *browser) into(v any, method string, params any) {
	if err := json.Unmarshal(b.call(method, params), v); err != nil {
		b.t.Fatal(err)
	}
}

// eval returns the value of a JavaScript expression in the page.
func (b *browser) eval(expression string) string {
	var a struct{ Result struct{ Value any } }
	b.into(&a, "Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true})
	return fmt.Sprint(a.Result.Value)
}

// await polls until an expression is true.
func (b *browser) await(what, expression string) {
	b.t.Helper()
	for end := time.Now().Add(3 * time.Minute); b.eval(expression) != "true"; time.Sleep(50 * time.Millisecond) { // polling: the page sends no event
		if time.Now().After(end) {
			b.t.Fatalf("timed out waiting for %s at %s: %s", what, b.eval("location.href"), b.eval("document.body.innerText.slice(0, 1500)"))
		}
	}
}

func (b *browser) open(url string) {
	b.eval("document.body.id = 'old'")
	b.call("Page.navigate", map[string]any{"url": url})
	b.await("loaded", "document.readyState === 'complete' && document.body.id !== 'old'")
}

// press types text or presses a named key.
func (b *browser) press(keys ...string) {
	for _, k := range keys {
		down := map[string]any{"type": "keyDown", "key": k, "text": k}
		switch {
		case k == "Enter":
			down["text"], down["windowsVirtualKeyCode"] = "\r", 13
		case k == "Tab":
			down["text"], down["windowsVirtualKeyCode"] = "", 9
		case len(k) > 1:
			b.call("Input.insertText", map[string]any{"text": k})
			continue
		}
		b.call("Input.dispatchKeyEvent", down)
		down["type"], down["text"] = "keyUp", ""
		b.call("Input.dispatchKeyEvent", down)
	}
}

// A user logs in, sees a new approval request without reloading, and approves it by keyboard. Every
// page fits three screen sizes in both themes and passes the accessibility checks.
func TestConsoleInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := realtime.StartSecure(t, 3)
	ctx := t.Context()
	_, token := c.As(0, api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
	at := "https://" + c.Nodes[0].APIAddr()
	b.open(at + "/ui/?from=test")
	b.await("the login form", "document.activeElement.name === 'token'")
	b.press(token.Token, "Enter")
	b.await("the redirect after login", "location.search === '?from=test' && document.querySelector('#attention') !== null")
	if cookies := b.eval("document.cookie"); cookies != "" {
		t.Errorf("a script can read %s", cookies)
	}
	text := "<b onclick=x>" + strings.Repeat("W", 5000)
	v, err := c.Admin.Submit(ctx, api.TaskSpec{Action: "deploy", Target: "web", Description: text, Guarantee: "exactly_once", IdempotencyKey: "k", Verify: []byte(`{"action":"check","target":"web"}`), Input: []byte(`{"build":1}`)})
	if err != nil {
		t.Fatal(err)
	}
	b.await("the new task to appear", "document.getElementById('need-"+v.TaskID+"') !== null")
	// While a node is still connecting, its row comes first, and j would select that.
	b.await("the new task to be the first row", "document.querySelector('#attention li').id === 'need-"+v.TaskID+"'")
	b.press("j", "a")
	b.await("the form is open", "document.activeElement.name === 'reason'")
	b.press("looked at it", "Enter", "Tab", "Tab") // Enter in the field must not submit the form
	b.await("the last button has the focus", "document.activeElement.innerText === 'Approve'")
	b.press("Enter")
	b.await("the task to disappear", "document.getElementById('need-"+v.TaskID+"') === null")
	if task, err := c.Admin.Task(ctx, v.TaskID, 0); err != nil || len(task.ApprovedBy) != 1 || task.ApprovedBy[0].By != "ann" {
		t.Errorf("%+v, %v", task.ApprovedBy, err)
	}
	b.walk(at, append(setScene(t, c.Admin).pages(), "/ui/tasks/"+v.TaskID)) // the last page has the long text
	if len(b.said) > 0 {
		t.Errorf("page errors: %.2000s", b.said)
	}
}

func (b *browser) keep(name string) {
	if *shots == "" {
		return
	}
	var a struct{ Data string }
	b.into(&a, "Page.captureScreenshot", nil)
	png, err := base64.StdEncoding.DecodeString(a.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(*shots, name), png, 0o644)
	}
	if err != nil {
		b.t.Error(err)
	}
}
