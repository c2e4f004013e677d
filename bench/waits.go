package bench

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// ApplyWaits summarizes how often and how long applying entries was blocked by a state checkpoint
// or a reader, across all nodes.
type ApplyWaits struct {
	Count       uint64  `json:"count"`
	Seconds     float64 `json:"seconds"` // total
	Over20ms    uint64  `json:"over_20ms"`
	LongestMost float64 `json:"longest_most"` // upper bound on the longest wait, in seconds; -1 if above the last bucket
	bounds      []float64
	within      []uint64 // cumulative count per bucket
}

const applyWaitMetric = "quorate_l5_apply_wait_seconds"

// scrape reads one unlabeled metric from a node, retrying for up to drainWait.
func scrape(ctx context.Context, client *http.Client, base, name string) (*dto.Metric, error) {
	for began := time.Now(); ; {
		m, err := scrapeOnce(ctx, client, base, name)
		if err == nil || time.Since(began) > drainWait || !pause(ctx, retryPause) {
			return m, err
		}
	}
}

func scrapeOnce(ctx context.Context, client *http.Client, base, name string) (*dto.Metric, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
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
	family := all[name]
	if family == nil || len(family.Metric) != 1 {
		return nil, fmt.Errorf("bench: metrics of %s have no %s", base, name)
	}
	return family.Metric[0], nil
}

// add scrapes a node's histogram and adds it to w.
func (w *ApplyWaits) add(ctx context.Context, client *http.Client, base string) error {
	metric, err := scrape(ctx, client, base, applyWaitMetric)
	if err != nil {
		return err
	}
	h := metric.Histogram
	if h == nil {
		return fmt.Errorf("bench: metrics of %s: %s is not a histogram", base, applyWaitMetric)
	}
	w.Count += h.GetSampleCount()
	w.Seconds += h.GetSampleSum()
	if w.within == nil {
		w.within = make([]uint64, len(h.Bucket))
		for _, b := range h.Bucket {
			w.bounds = append(w.bounds, b.GetUpperBound())
		}
	}
	for i, b := range h.Bucket {
		w.within[i] += b.GetCumulativeCount()
	}
	return nil
}

// since returns the difference between w and an earlier snapshot.
func (w ApplyWaits) since(before ApplyWaits) ApplyWaits {
	w.within = slices.Clone(w.within)
	w.Count, w.Seconds = w.Count-before.Count, w.Seconds-before.Seconds
	for i := range before.within {
		w.within[i] -= before.within[i]
	}
	if w.Count == 0 {
		return w
	}
	w.LongestMost = -1
	for i, n := range w.within {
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
