package main

import (
	"math"
	"testing"
)

// The intervals match Newcombe's published tables to four digits.
func TestIntervals(t *testing.T) {
	near := func(a, b float64) bool { return math.Abs(a-b) < 6e-5 }
	for _, c := range []struct {
		right, of int
		low, high float64
	}{{81, 263, .2553, .3662}, {15, 148, .0624, .1605}, {0, 20, 0, .1611}, {1, 29, .0061, .1718}, {0, 0, 0, 1}} {
		if low, high := wilson(c.right, c.of); !near(low, c.low) || !near(high, c.high) {
			t.Errorf("%d of %d: %.4f to %.4f, want %.4f to %.4f", c.right, c.of, low, high, c.low, c.high)
		}
	}
	score := func(right, of int) (s evalScore) {
		s.Share = float64(right) / float64(of)
		s.Low, s.High = wilson(right, of)
		return s
	}
	if d := scoreDifference(score(48, 80), score(56, 70)); !near(d.Low, .0524) || !near(d.High, .3339) {
		t.Errorf("%.4f to %.4f", d.Low, d.High)
	}
}
