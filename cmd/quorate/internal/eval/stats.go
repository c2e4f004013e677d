package eval

import (
	"cmp"
	"math"
	"slices"
)

const (
	confidence   = 1.959964 // z-score of a two-sided 95% interval
	significance = 0.05
)

// wilson returns the 95% Wilson score interval of a share p among n cases, which stays accurate for few
// cases and near 0 and 1. See E. B. Wilson, "Probable inference, the law of succession, and statistical
// inference", 1927.
func wilson(p float64, cases int) (low, high float64) {
	if cases == 0 {
		return 0, 1
	}
	n, z2 := float64(cases), confidence*confidence
	middle := (p + z2/(2*n)) / (1 + z2/n)
	margin := confidence / (1 + z2/n) * math.Sqrt(p*(1-p)/n+z2/(4*n*n))
	return max(middle-margin, 0), min(middle+margin, 1)
}

// newcombe returns the 95% interval of the difference b−a between two shares, among na and nb cases with
// the given correlation. It is method 10 in both of R. G. Newcombe's papers of 1998 on the difference
// between independent and between paired proportions.
func newcombe(a float64, na int, b float64, nb int, correlation float64) (low, high float64) {
	lowA, highA := wilson(a, na)
	lowB, highB := wilson(b, nb)
	combine := func(x, y float64) float64 { return math.Sqrt(max(x*x+y*y-2*correlation*x*y, 0)) }
	return b - a - combine(b-lowB, highA-a), b - a + combine(highB-b, a-lowA)
}

func mean(list []float64) (sum float64) {
	for _, x := range list {
		sum += x
	}
	return sum / float64(len(list))
}

// correlation returns Pearson's coefficient with Newcombe's continuity correction, or 0 if either list is constant.
func correlation(a, b []float64) float64 {
	var ab, aa, bb float64
	meanA, meanB := mean(a), mean(b)
	for i := range a {
		x, y := a[i]-meanA, b[i]-meanB
		ab, aa, bb = ab+x*y, aa+x*x, bb+y*y
	}
	if aa < roundingError || bb < roundingError {
		return 0
	}
	if ab > 0 {
		ab = max(ab-0.5, 0)
	}
	return ab / math.Sqrt(aa*bb)
}

// signTest returns the exact two-sided p-value of wins against losses. With one run of each case, it is
// McNemar's exact test.
func signTest(wins, losses int) (p float64) {
	n := wins + losses
	logFactorial := func(k int) float64 { x, _ := math.Lgamma(float64(k + 1)); return x }
	for k := range min(wins, losses) + 1 {
		p += math.Exp(logFactorial(n) - logFactorial(k) - logFactorial(n-k) - float64(n)*math.Ln2)
	}
	return min(2*p, 1)
}

// holm adjusts the p-values of paired comparisons for their number, by the Holm–Bonferroni method.
func holm(list []Comparison) {
	var order []*float64
	for i := range list {
		if list[i].P != nil {
			order = append(order, list[i].P)
		}
	}
	slices.SortStableFunc(order, func(a, b *float64) int { return cmp.Compare(*a, *b) })
	floor := 0.0
	for i, p := range order {
		*p = min(max(*p*float64(len(order)-i), floor), 1)
		floor = *p
	}
}
