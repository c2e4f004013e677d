package bench

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
)

// ApplyWaits summarizes, across all nodes, how often and for how long a state checkpoint or a reader
// blocked a node from applying log entries.
type ApplyWaits struct {
	Count       uint64  `json:"count"`
	Seconds     float64 `json:"seconds"` // total
	Over20ms    uint64  `json:"over_20ms"`
	LongestMost float64 `json:"longest_most"` // upper bound on the longest wait, in seconds; -1 if above the last bucket
	bounds      []float64
	cumulative  []uint64 // cumulative count per bucket
}

const applyWaitMetric = "quorate_l5_apply_wait_seconds"

// scrape reads one unlabeled metric from a node, retrying for up to drainWait.
func scrape(ctx context.Context, n *proc.Node, name string) (m *dto.Metric, err error) {
	err = harness.Retry(ctx, drainWait, func() (err error) {
		m, err = scrapeOnce(ctx, n, name)
		return err
	})
	return m, err
}

func scrapeAll(ctx context.Context, n *proc.Node) (map[string]*dto.MetricFamily, error) {
	client, base := n.Prober() // has a timeout
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/metrics", nil)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	defer resp.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	all, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		return nil, fmt.Errorf("bench: metrics of %s: %w", base, err)
	}
	return all, nil
}

func scrapeOnce(ctx context.Context, n *proc.Node, name string) (*dto.Metric, error) {
	all, err := scrapeAll(ctx, n)
	if err != nil {
		return nil, err
	}
	family := all[name]
	if family == nil || len(family.Metric) != 1 {
		return nil, fmt.Errorf("bench: metrics of %s have no %s", n.ID, name)
	}
	return family.Metric[0], nil
}

// add scrapes a node's histogram and adds it to w.
func (w *ApplyWaits) add(ctx context.Context, n *proc.Node) error {
	metric, err := scrape(ctx, n, applyWaitMetric)
	if err != nil {
		return err
	}
	h := metric.Histogram
	if h == nil {
		return fmt.Errorf("bench: metrics of %s: %s is not a histogram", n.ID, applyWaitMetric)
	}
	w.Count += h.GetSampleCount()
	w.Seconds += h.GetSampleSum()
	if w.cumulative == nil {
		w.cumulative = make([]uint64, len(h.Bucket))
		for _, b := range h.Bucket {
			w.bounds = append(w.bounds, b.GetUpperBound())
		}
	}
	for i, b := range h.Bucket {
		w.cumulative[i] += b.GetCumulativeCount()
	}
	return nil
}

// since returns the difference between w and an earlier snapshot.
func (w ApplyWaits) since(before ApplyWaits) ApplyWaits {
	w.cumulative = slices.Clone(w.cumulative)
	w.Count, w.Seconds = w.Count-before.Count, w.Seconds-before.Seconds
	for i := range before.cumulative {
		w.cumulative[i] -= before.cumulative[i]
	}
	if w.Count == 0 {
		return w
	}
	w.LongestMost = -1
	for i, n := range w.cumulative {
		if w.bounds[i] == .02 {
			w.Over20ms = w.Count - n
		}
		if w.LongestMost < 0 && n == w.Count && w.bounds[i] < 1e9 { // the last bound may be infinite
			w.LongestMost = w.bounds[i]
		}
	}
	return w
}

func (w ApplyWaits) String() string {
	longest := fmt.Sprintf("the longest at most %g ms", 1000*w.LongestMost)
	if w.LongestMost < 0 {
		longest = "the longest above the last histogram bucket"
	}
	return fmt.Sprintf("%d times by checkpoints and readers, %.0f ms in total, %d times over 20 ms, %s", w.Count, 1000*w.Seconds, w.Over20ms, longest)
}
