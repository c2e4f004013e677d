//go:build e2e

package interop

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// held is a task that the test holds as the agent "a".
type held struct {
	*client.Client
	api.Lease
	t testing.TB
}

func hold(t testing.TB, cfg client.Config) held {
	cl, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	if _, err := cl.Register(t.Context(), api.Manifest{AgentID: "a", Capabilities: []api.Capability{{Action: "write", Target: "it"}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Submit(t.Context(), api.TaskSpec{Action: "write", Target: "it"}); err != nil {
		t.Fatal(err)
	}
	got, err := cl.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 60})
	if err != nil || len(got.Tasks) != 1 {
		t.Fatal(got, err)
	}
	l := got.Tasks[0]
	if _, err := cl.Renew(t.Context(), l.TaskID, api.Claim{AgentID: "a", Epoch: l.Epoch, LeaseSeconds: 600}); err != nil { // also replicates the lease
		t.Fatal(err)
	}
	return held{cl, l, t}
}

// send streams the end of a text, and more if the cluster asks for it.
func (h held) send(run int, text string, offset int) {
	for offset < len(text) {
		kept, err := h.AppendLog(h.t.Context(), h.TaskID, api.LogPiece{AgentID: "a", Epoch: h.Epoch, Step: "draft", Run: run, Offset: int64(offset), Text: text[offset:]})
		if err != nil {
			h.t.Fatal(err)
		}
		offset = int(kept.Next)
	}
}

// page prints its text after each event. It never closes its source, so only the node can end it.
const page = `
const source = new EventSource(process.argv[1]);
let text = "";
source.addEventListener("text", (e) => console.log("[" + (text += JSON.parse(e.data).text) + "]"));
source.addEventListener("reset", () => { text = ""; });
source.addEventListener("end", (e) => console.log(e.data));
source.onerror = () => source.readyState === EventSource.CLOSED ? process.exit(console.log("stopped")) : 0;
setInterval(() => {}, 1000);
`

// An EventSource follows a task through nginx while each node is killed in turn.
func TestEventSourceThroughKills(t *testing.T) {
	need(t, "nginx", "node")
	c := start(t, proc.Config{})
	f := behind(c, strings.ReplaceAll(upstream(c), ";", " max_fails=0;")+"server { listen ADDR; location / { proxy_pass http://quorate; } }", false)
	h := hold(t, client.Config{URLs: c.URLs()})
	url := strings.TrimSpace(c.cli(append([]string{"task", "ticket", h.TaskID}, f.flags...)...))
	ctx, cancel := context.WithTimeout(t.Context(), 4*driver.Timeout)
	defer cancel()
	browser := exec.CommandContext(ctx, "node", "--experimental-eventsource", "-e", page, url)
	out, err := browser.StdoutPipe()
	if err != nil || browser.Start() != nil {
		t.Fatal("cannot start Node.js", err)
	}
	defer func() { cancel(); _ = browser.Wait() }()
	shown := lines{t, "the page", bufio.NewScanner(out)}
	h.send(0, "discarded", 0)
	shown.await("[discarded]")
	text := ""
	for _, n := range c.Nodes() {
		n.Kill()
		sent := len(text)
		text += "🙂 " + n.ID
		h.send(1, text, sent)
		shown.await("[" + text + "]")
		if err := n.Restart(ctx); err != nil {
			t.Fatal(err)
		}
	}
	value, _ := json.Marshal(text + "\a!")
	if _, err := h.SaveSteps(ctx, h.TaskID, api.StepsRequest{AgentID: "a", Epoch: h.Epoch, Steps: []api.StepRequest{{Name: "draft", Value: value, Streamed: true}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Cancel(ctx, h.TaskID, "enough"); err != nil {
		t.Fatal(err)
	}
	shown.await("[" + text + "\a!]")
	shown.await(`"state":"cancelled"`)
	shown.await("stopped")
	if out, errs, err := c.try("", append([]string{"task", "stream", h.TaskID}, f.flags...)...); err == nil || out != text+"\a!\n" || !strings.Contains(errs, "cancelled") {
		t.Errorf("task stream: %v\n%s%s", err, out, errs)
	}
}

func TestFileWithCurl(t *testing.T) {
	need(t, "curl")
	c := start(t, proc.Config{Nodes: 1})
	h, content, base := hold(t, client.Config{URLs: c.URLs()}), make([]byte, 3<<20), c.URLs()[0]
	_, _ = rand.Read(content) // never fails
	url := base + "/v1/tasks/" + h.TaskID + "/files/a.bin"
	resumed, saved := c.file("resumed", string(content[:1000])), filepath.Join(c.Dir(), "saved")
	upload := []string{"-T", c.file("a.bin", string(content)), fmt.Sprintf("%s?agent_id=a&epoch=%d", url, h.Epoch)}
	for _, args := range [][]string{upload, upload, {"-C", "-", "-o", resumed, url}} {
		if _, err := run(t, nil, "curl", append([]string{"-sSf"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	c.cli("task", "file", h.TaskID, "a.bin", "-o", saved, "--api", base)
	if _, errs, err := c.try("", "task", "file", h.TaskID, "missing", "-o", saved, "--api", base); err == nil || !strings.Contains(errs, "file_not_found") {
		t.Errorf("a missing file: %v: %s", err, errs)
	}
	for _, path := range []string{resumed, saved} {
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s has %d bytes: %v", path, len(got), err)
		}
	}
}

// BenchmarkTokenToReader measures the time from posting a token until a reader has it, on three secure nodes. It
// takes turns among the nine pairs of the writer's and the reader's node.
func BenchmarkTokenToReader(b *testing.B) {
	if *binary == "" {
		b.Skip("needs -quorate PATH") // as the tests do
	}
	c, err := proc.Start(b.Context(), proc.Config{Binary: *binary, Shards: 2, Secure: true})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	cfg, err := c.Client(b.Context(), "bench", api.RoleAdmin)
	if err != nil {
		b.Fatal(err)
	}
	h := hold(b, cfg)
	var writers []*client.Client
	arrived := make(chan time.Time, 3)
	for _, url := range c.URLs() {
		cfg.URLs, cfg.OnlyURLs = []string{url}, true
		cl, err := client.New(cfg)
		if err != nil {
			b.Fatal(err)
		}
		writers = append(writers, cl)
		go func() { // ends with the benchmark's context
			_ = cl.Stream(b.Context(), h.TaskID, "", func(api.StreamEvent) error { arrived <- time.Now(); return nil })
		}()
	}
	var took []time.Duration
	for i := 0; b.Loop(); i++ {
		began := time.Now()
		if _, err := writers[i%3].AppendLog(b.Context(), h.TaskID, api.LogPiece{AgentID: "a", Epoch: h.Epoch, Step: "draft", Offset: int64(5 * i), Text: "token"}); err != nil {
			b.Fatal(err)
		}
		for range writers {
			took = append(took, (<-arrived).Sub(began))
		}
		time.Sleep(5 * time.Millisecond) // like a model, which lets the nodes go idle between tokens
	}
	slices.Sort(took)
	b.ReportMetric(took[len(took)/2].Seconds()*1e3, "p50-ms")
	b.ReportMetric(took[len(took)*99/100].Seconds()*1e3, "p99-ms")
}
