package chaos

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/wire"
)

const (
	// spareMemoryBudget keeps the caches small enough to fill early, so that later growth means a leak.
	spareMemoryBudget = "32MiB"
	sampleInterval    = 5 * time.Second
	// minLeakRun is the shortest run in which growth is a violation. A shorter one is still warming up.
	minLeakRun = 20 * time.Minute
	// maxGrowth is the factor by which a resource may grow from the second quarter of a run to the last, plus its slack.
	maxGrowth = 1.25
)

// Usage is the spared node's use of one resource.
type Usage struct {
	Resource string `json:"resource"`
	// Quarters holds the median of each quarter of the run.
	Quarters [4]float64 `json:"quarters"`
}

// resources lists the sampled metrics. The slack allows for changes in the node's leaderships and clients.
var resources = []struct {
	name, metric string
	unit, slack  float64
}{
	{"resident MiB", "process_resident_memory_bytes", 1 << 20, 16},
	{"heap MiB", "go_memstats_heap_alloc_bytes", 1 << 20, 8},
	{"goroutines", "go_goroutines", 1, 30},
	{"descriptors", "process_open_fds", 1, 20},
}

// metricSamples holds the values of each metric in the order of time.
type metricSamples map[string][]float64

// watchSpared samples the first member until ctx is done.
func (r *run) watchSpared(ctx context.Context) []Usage {
	samples := metricSamples{}
	for pause(ctx, sampleInterval) {
		_ = samples.add(ctx, r.nodes[0]) // the node may be frozen or unplugged
	}
	return samples.summarize(r.log, r.cfg.Duration >= minLeakRun)
}

func (s metricSamples) add(ctx context.Context, c wire.Client) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+"/metrics", nil)
	if err != nil {
		return err
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("read the metrics: %s", resp.Status)
	}
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err == nil && !strings.Contains(name, "{") {
			s[name] = append(s[name], value)
		}
	}
	return lines.Err()
}

// summarize returns the usage of each resource. If strict is set, it reports growth and missing samples to log.
func (s metricSamples) summarize(log *oracle.Log, strict bool) (all []Usage) {
	for _, x := range resources {
		u, values := Usage{Resource: x.name}, s[x.metric]
		if len(values) < len(u.Quarters) {
			if strict {
				log.Report(oracle.RuleCoverage, "the spared node reported %s only %d times", x.metric, len(values))
			}
			continue
		}
		for i := range u.Quarters {
			part := slices.Sorted(slices.Values(values[i*len(values)/4 : (i+1)*len(values)/4]))
			u.Quarters[i] = part[len(part)/2] / x.unit
		}
		if strict && u.Quarters[3] > maxGrowth*u.Quarters[1]+x.slack {
			log.Report(oracle.RuleLeak, "the spared node's %s grew over the quarters of the run: %.0f", x.name, u.Quarters)
		}
		all = append(all, u)
	}
	return all
}
