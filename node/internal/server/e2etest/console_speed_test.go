//go:build e2e

package e2etest_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// speedPages are the most visited console pages. Each is requested with a cold cache.
var speedPages = []string{"tasks", "tasks?state=all", "tasks?state=ready&can=nobody:go", ""}

// BenchmarkConsole measures a page of 100 out of many (-live) tasks, at the server and until
// Chromium has painted it. It then measures the CPU cost of 50 open pages, including their clients.
// It takes three minutes plus ten seconds per round (-benchtime), because it waits for the cache to
// expire.
//
//	go test -tags e2e ./node/internal/server/e2etest -run xxx -bench Console -benchtime 20x -timeout 30m -live 1000000
func BenchmarkConsole(b *testing.B) {
	if b.N == 1 {
		return // skip the calibration run
	}
	// Print directly, because a benchmark's log is limited to ten lines.
	tell := func(format string, args ...any) { fmt.Printf(format+"\n", args...) }
	s := &bigState{tb: b, dir: b.TempDir()}
	s.open()
	defer s.n.Close()
	start := time.Now()
	many(*liveFlag/1000, func() { s.submit("nobody", 1000) })
	many(*endedFlag/bigBatch, func() { s.lifecycle(bigBatch) })
	s.submit("vet", 500)
	held, err := s.n.Lease(b.Context(), api.LeaseRequest{AgentID: "w", Max: 500, WaitSeconds: 30})
	tell("\n%d tasks wait, %d have ended, %d are held, after %.0f s, %v", *liveFlag, *endedFlag, len(held.Tasks), time.Since(start).Seconds(), err)
	at := "http://" + s.n.APIAddr() + "/ui/"
	for _, page := range speedPages {
		took, cpu, size := make([]time.Duration, b.N), make([]time.Duration, b.N), 0
		for i := range took {
			time.Sleep(1100 * time.Millisecond) // lets the page cache expire
			from, used := time.Now(), processor()
			size = fetch(b, at+page)
			took[i], cpu[i] = time.Since(from), processor()-used
		}
		tell("server   /ui/%-32s %s; processor %s; %d kB", page, spread(took), spread(cpu), size/1000)
	}
	x := startBrowser(b)
	x.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": "addEventListener('load', () => requestAnimationFrame(() => requestAnimationFrame(() => window.painted = performance.now())))"})
	x.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": 1440, "height": 900, "deviceScaleFactor": 1, "mobile": false})
	x.call("Performance.enable", map[string]any{"timeDomain": "threadTicks"})
	for _, page := range speedPages {
		took, cpu := make([]time.Duration, b.N), make([]time.Duration, b.N)
		for i := range took {
			time.Sleep(1100 * time.Millisecond) // lets the page cache expire
			x.open(at + page)
			x.await("painted", "painted > 0")
			ms, _ := strconv.ParseFloat(x.eval("painted"), 64)
			took[i], cpu[i] = time.Duration(ms*float64(time.Millisecond)), x.worked()
		}
		tell("chromium /ui/%-32s %s; processor %s", page, spread(took), spread(cpu))
	}
	x.open("about:blank")
	idle := s.busy(b, at, 0)
	tell("50 open pages: %.1f %% of a core", 100*(s.busy(b, at, 50)-idle))
}

// worked returns the CPU time that the open page has used.
func (b *browser) worked() time.Duration {
	var m struct {
		Metrics []struct {
			Name  string
			Value float64
		}
	}
	b.into(&m, "Performance.getMetrics", nil)
	for _, x := range m.Metrics {
		if x.Name == "TaskDuration" {
			return time.Duration(x.Value * float64(time.Second))
		}
	}
	return 0
}

// busy returns the process's CPU share while pages are open and one task is submitted per second.
func (s *bigState) busy(b *testing.B, at string, pages int) float64 {
	stop := make(chan struct{})
	var all sync.WaitGroup
	for i := range pages {
		all.Go(func() { s.watch(b, at, speedPages[i%len(speedPages)], stop) })
	}
	time.Sleep(3 * time.Second) // lets the pages connect and earlier work finish
	from, cpu := time.Now(), processor()
	for time.Since(from) < 45*time.Second {
		s.submit("nobody", 1)
		time.Sleep(time.Second) // sets the submission rate
	}
	share := (processor() - cpu).Seconds() / time.Since(from).Seconds()
	close(stop)
	all.Wait()
	return share
}

// watch simulates an open page.
func (s *bigState) watch(b *testing.B, at, page string, stop chan struct{}) {
	r, err := http.Get(at + "events")
	if err != nil {
		b.Error(err)
		return
	}
	changed := false
	lines := make(chan string)
	go func() {
		defer close(lines)
		for l := bufio.NewScanner(r.Body); l.Scan(); {
			lines <- l.Text()
		}
	}()
	for open := true; open; {
		select {
		case <-stop:
			r.Body.Close()
			for range lines {
			}
			return
		case l, ok := <-lines:
			if moment, told := strings.CutPrefix(l, "data: "); told && changed {
				fetch(b, at+page, "Quorate-Moment", moment)
			}
			open, changed = ok, strings.HasPrefix(l, "event: changed")
		}
	}
}

func fetch(b *testing.B, url string, header ...string) int {
	q, err := http.NewRequestWithContext(b.Context(), http.MethodGet, url, nil)
	if err != nil {
		b.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		q.Header.Set(header[i], header[i+1])
	}
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		b.Error(err)
		return 0
	}
	defer r.Body.Close()
	n, err := io.Copy(io.Discard, r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		b.Errorf("%s: %d, %v", url, r.StatusCode, err)
	}
	return int(n)
}

func processor() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func spread(took []time.Duration) string {
	slices.Sort(took)
	ms := func(at float64) float64 { return took[int(at*float64(len(took)-1))].Seconds() * 1000 }
	return fmt.Sprintf("p50 %.1f, p95 %.1f, most %.1f ms", ms(.5), ms(.95), ms(1))
}
