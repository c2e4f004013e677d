package workload

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	metricHits     = "quorate_sched_lane_hits_total"
	metricSteals   = "quorate_sched_lane_steals_total"
	scrapeInterval = 3 * time.Second
	scrapeTimeout  = 5 * time.Second
)

// laneCounters sums the nodes' lane metrics across restarts, which reset them to 0.
type laneCounters struct {
	mu    sync.Mutex
	last  map[[2]string]reading // by node URL and metric
	total map[string]int        // by metric
}

type reading struct {
	value int
	asked time.Time
}

// scrape reads the metrics of every node that responds.
func (c *laneCounters) scrape(ctx context.Context, w *Workload) {
	cfg, hc := w.cfg.Client(clientHost), w.httpClient(scrapeTimeout)
	defer hc.CloseIdleConnections()
	for _, url := range cfg.URLs {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
		if err != nil {
			continue
		}
		if cfg.Token != "" {
			req.Header.Set("Authorization", "Bearer "+cfg.Token)
		}
		asked := time.Now()
		if resp, err := hc.Do(req); err == nil {
			c.add(url, asked, resp.Body)
			resp.Body.Close()
		}
	}
}

// add adds the increase of one node's metrics. It ignores a response that a later request overtook.
func (c *laneCounters) add(node string, asked time.Time, metrics io.Reader) {
	for lines := bufio.NewScanner(metrics); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil || name != metricHits && name != metricSteals {
			continue
		}
		c.mu.Lock()
		if c.last == nil {
			c.last, c.total = map[[2]string]reading{}, map[string]int{}
		}
		key, now := [2]string{node, name}, int(value)
		if last := c.last[key]; !asked.Before(last.asked) {
			if now >= last.value {
				c.total[name] -= last.value
			}
			c.total[name] += now
			c.last[key] = reading{now, asked}
		}
		c.mu.Unlock()
	}
}

func (c *laneCounters) totals() (hits, steals int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total[metricHits], c.total[metricSteals]
}
