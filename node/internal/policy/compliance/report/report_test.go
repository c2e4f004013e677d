package report

import (
	"bufio"
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

var (
	tasks = flag.Int("tasks", 20_000, "in BenchmarkReport")
	keep  = flag.String("page", "", "keep the test's page in this file")
)

// month is the month of the test's actions.
var month = time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)

// log is the audit log of one shard, written as an export.
type log struct {
	shard  *ledger.Tasks
	lines  proof.Lines
	out    *bufio.Writer
	buf    []byte
	index  uint64
	millis int64
}

func newLog(w io.Writer) *log {
	l := &log{lines: proof.Lines{Shard: 1}, out: bufio.NewWriterSize(w, 1<<20), millis: month.UnixMilli()}
	l.shard = ledger.NewTasks(1, nil, func(j []byte) {
		if j[0] == 1 {
			j = j[:len(j)-32]
		}
		r, err := ledger.DecodeRecord(j)
		if err != nil {
			panic(err)
		}
		l.buf = l.lines.Append(l.buf[:0], j, r)
		_, _ = l.out.Write(l.buf) // Flush returns the error
	})
	if err := l.shard.Restore(nil); err != nil {
		panic(err)
	}
	l.apply(&ledger.AuditFormat{Version: ledger.AuditFormatNow})
	return l
}

func (l *log) apply(c ledger.Command) {
	l.index++
	l.shard.Apply(ledger.At{Index: l.index, Term: 1, TimeMillis: l.millis}, c.Append(nil), nil)
}

// task adds a task with an optional compliance ruling.
func (l *log) task(i int, ruled *ledger.Ruled, approvers uint32, done bool) ledger.TaskID {
	id := ledger.NewTaskID(1, l.millis, uint64(i))
	if ruled != nil {
		ruled.ID, ruled.Fleet, ruled.Capability, ruled.Classification = id, "eu", "export:crm", "personal"
		if l.apply(ruled); ruled.Code != ledger.OK {
			return id
		}
	}
	s := ledger.Spec{Fleet: "eu", Action: "export", Target: "crm", Guarantee: ledger.AtLeastOnce, LeaseMillis: 1000, SubmittedBy: "bob"}
	if approvers > 0 {
		m := ledger.Terms{Approvers: approvers, Classification: "personal"}
		l.apply(&ledger.Declare{ID: id, RequestHash: ledger.DeclareHash(&s, &m), Spec: s, Terms: m})
		return id
	}
	l.apply(&ledger.Submit{ID: id, RequestHash: ledger.RequestHash(&s), Spec: s})
	if done {
		l.apply(&ledger.Complete{ID: id, Agent: "w1", Epoch: 1, Result: []byte(`{}`), Node: "n1"})
	}
	return id
}

// signed flushes the log and returns a signed checkpoint and its key.
func (l *log) signed(t testing.TB) (checkpoint []byte, key string) {
	if err := l.out.Flush(); err != nil {
		t.Fatal(err)
	}
	c := proof.Checkpoint{Cluster: [16]byte{1}, TimeMillis: l.millis, Shards: []proof.Head{{Shard: 1, Size: l.lines.Tree.Size, Root: l.lines.Tree.Root()}}}
	private := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32))
	key, err := note.NewEd25519VerifierKey("n1", private.Public().(ed25519.PublicKey))
	if err != nil {
		t.Fatal(err)
	}
	s, err := note.NewSigner(fmt.Sprintf("PRIVATE+KEY+n1+%s+%s", strings.Split(key, "+")[1], base64.StdEncoding.EncodeToString(append([]byte{1}, private.Seed()...))))
	if err != nil {
		t.Fatal(err)
	}
	if checkpoint, err = note.Sign(&note.Note{Text: c.Text()}, s); err != nil {
		t.Fatal(err)
	}
	return checkpoint, key
}

func header(t testing.TB, signed []byte) []byte {
	text, _, _ := strings.Cut(string(signed), "\n\n")
	c, err := proof.ParseCheckpoint(text + "\n")
	if err != nil {
		t.Fatal(err)
	}
	h := proof.NewHeader(&c, nil)
	return h.Append(nil)
}

func allowed() *ledger.Ruled {
	return &ledger.Ruled{By: "bob", Packs: "gdpr@1.0", Detail: "allowed by 2 rules"}
}

// The report covers every action in scope, matches the records and can be verified independently.
// Tampering is detected.
func TestPage(t *testing.T) {
	var b bytes.Buffer
	l := newLog(&b)
	for _, id := range []ledger.TaskID{l.task(1, nil, 0, true) /* rules were not asked */, l.task(2, allowed(), 0, true)} {
		l.apply(&ledger.Ruled{ID: id, By: "n1", Packs: compliance.Ranking, Detail: "given to w9"}) // a ranking is not a compliance ruling either
	}
	l.task(3, &ledger.Ruled{By: "bob", Packs: "gdpr@1.0", Code: ledger.ComplianceRefused, Detail: "refuse: rule r of gdpr@1.0: <script>alert(1)</script>"}, 0, false)
	l.task(4, &ledger.Ruled{By: "bob", Packs: "soc2@1", Detail: "allowed by 1 rules"}, 0, true)
	waits := l.task(5, &ledger.Ruled{By: "bob", Packs: "soc2@1,gdpr@1.0", Detail: "require_approval: rule a of gdpr@1.0: ask"}, 1, false)
	signs := l.task(6, allowed(), 1, false)
	l.millis = month.AddDate(0, 1, 0).UnixMilli() // later records count for actions that began within the month
	l.apply(&ledger.Decide{ID: signs, By: "ann", Reason: "looked at it"})
	l.task(7, allowed(), 0, true)
	signed, key := l.signed(t)
	export := append(header(t, signed), b.Bytes()...)
	c := Config{Regulation: "GDPR", From: month, To: month.AddDate(0, 1, 0), Proofs: 3, Checkpoint: signed, Keys: key, Dir: t.TempDir(),
		Packs: []api.RulePack{{Name: "gdpr@1.0", Text: "compliance_version: 1\nregulation: gdpr\nversion: 1.0\nrules: [{id: r, validation: [{field: a, operator: exists}], evidence: [{type: dpia, description: An assessment}]}]"}}}
	var page bytes.Buffer
	sum, err := Write(&page, bytes.NewReader(export), c)
	if want := (Summary{Records: l.lines.Tree.Size, Actions: 4, Refused: 1, Approved: 1, Lacks: 2, Gaps: 1, Unchecked: 5}); /* this log has no bindings */ err != nil || sum != want {
		t.Fatalf("%+v, %v; want %+v", sum, err, want)
	}
	if *keep != "" {
		if err := os.WriteFile(*keep, page.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{"4 actions in scope", "&lt;script&gt;", ">ann<", ">bob<", ">w1<", "Not approved yet", waits.String(), "<dt>dpia"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	all := c
	all.Regulation = ""
	if sum, err := Write(io.Discard, bytes.NewReader(export), all); err != nil || sum.Actions != 5 || strings.Contains(page.String(), "given to w9") {
		t.Errorf("all that rules were asked about: %+v, %v; or who got a task is in the page", sum, err)
	}
	if strings.Contains(page.String(), "looked at it") {
		t.Error("the page has an approver's reason, which an erase could not reach")
	}
	rowsOnly := Options{Keys: []string{key}, RowsOnly: true}
	v, err := Verify(bytes.NewReader(page.Bytes()), rowsOnly)
	if err != nil || v.Whole || v.Actions != 3 || v.Bare != 1 || len(v.By) != 1 {
		t.Errorf("%+v, %v", v, err)
	}
	_, proofs, _ := strings.Cut(page.String(), rowStart)
	for old, says := range map[string]string{">refused<": "row 2 does not match its records", proofs[:40]: "row ", "shard 1": "checkpoint", `<pre id="checkpoint">`: "no checkpoint", pageEnd: "truncated"} {
		if _, err := Verify(strings.NewReader(strings.Replace(page.String(), old, "XX", 1)), rowsOnly); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("without %q: %v, want %s", old, err, says)
		}
	}
	if _, err := Write(io.Discard, bytes.NewReader(bytes.Replace(export, []byte(`{"bytes":"Ag`), []byte(`{"bytes":"Aw`), 1)), c); err == nil {
		t.Error("an altered export is taken")
	}
	if _, err := Write(io.Discard, bytes.NewReader(export[:len(export)/2]), c); err == nil {
		t.Error("half an export is taken")
	}
}

// A report of an earlier release has no signature, so only its rows can be proved, and only on request.
func TestVersion1(t *testing.T) {
	page, err1 := os.ReadFile("testdata/version1.html")
	keys, err2 := os.ReadFile("testdata/version1.keys")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	o := Options{Keys: strings.Fields(string(keys))}
	if _, err := Verify(bytes.NewReader(page), o); !errors.Is(err, ErrUnsigned) {
		t.Errorf("by default: %v", err)
	}
	o.RowsOnly = true
	if v, err := Verify(bytes.NewReader(page), o); err != nil || v.Whole || v.Actions != 2 {
		t.Errorf("%+v, %v", v, err)
	}
	if _, err := Verify(bytes.NewReader(bytes.Replace(page, []byte("<td>refused"), []byte("<td>completed"), 1)), o); err == nil {
		t.Error("a changed row passes")
	}
}

func FuzzVerify(f *testing.F) {
	f.Add([]byte(`{"parameters":{"signed":true},"a":[1,null,{"b":"c"}],"seal":"AAAA"}`))
	f.Add([]byte(headerStart + "e30=\">\n" + rowStart + `AA,AA ">` + "\n" + signedStart + "x" + signedEnd + "\n" + pageEnd + "\n" + sealStart + "AAAA" + sealEnd))
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := Verify(bytes.NewReader(b), Options{RowsOnly: true}); err == nil {
			t.Errorf("it passes without a key: %+v", v)
		}
	})
}

// BenchmarkReport is a report out of many tasks (-tasks), a tenth of them in scope.
//
//	go test ./node/internal/policy/compliance/report -run xxx -bench Report -benchtime 1x -tasks 1000000
func BenchmarkReport(b *testing.B) {
	f, err := os.Create(b.TempDir() + "/export")
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	l := newLog(f)
	for i := range *tasks {
		l.millis = month.UnixMilli() + int64(i)*25*24*3600*1000/int64(*tasks)
		if i%10 == 0 {
			l.task(i, allowed(), 0, true)
		} else {
			l.task(i, nil, 0, true)
		}
	}
	signed, key := l.signed(b)
	l.shard = nil
	debug.FreeOSMemory() // release the memory used to build the log
	peak, stop := watchHeap()
	used := processor()
	b.ResetTimer()
	for range b.N {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			b.Fatal(err)
		}
		sum, err := Write(io.Discard, io.MultiReader(bytes.NewReader(header(b, signed)), f), Config{Regulation: "gdpr", From: month, To: month.AddDate(0, 1, 0), Proofs: 1000, Checkpoint: signed, Keys: key, Dir: b.TempDir()})
		if err != nil || sum.Actions != *tasks/10 {
			b.Fatal(sum, err)
		}
	}
	b.ReportMetric(float64((processor()-used).Microseconds())/float64(b.N)/float64(l.lines.Tree.Size), "cpu-µs/record")
	stop()
	b.ReportMetric(float64(l.lines.Tree.Size)*float64(b.N)/b.Elapsed().Seconds(), "records/s")
	b.ReportMetric(float64(*peak)/(1<<20), "MiB-heap")
}

// watchHeap records the peak heap size until stop returns.
func watchHeap() (peak *uint64, stop func()) {
	peak = new(uint64)
	done := make(chan struct{})
	var all sync.WaitGroup
	all.Go(func() {
		for t := time.NewTicker(20 * time.Millisecond); ; {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			*peak = max(*peak, m.HeapInuse)
			select {
			case <-done:
				t.Stop()
				return
			case <-t.C:
			}
		}
	})
	return peak, func() { close(done); all.Wait() }
}

func processor() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
